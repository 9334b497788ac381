"""Read CPU and memory usage with `resourceRules`, like prometheus-adapter's resource provider."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from controller.api.observed import ContainerUsage, PodUsage, ResourceReading
from controller.metrics.prometheus.answers import Point, PrometheusError, Vector
from controller.metrics.prometheus.labels import NAMESPACES, PODS, LabelMapping
from controller.metrics.prometheus.mapper import ResourceNames
from controller.metrics.prometheus.matchers import Matchers, of_rule
from controller.metrics.prometheus.rules import UsageRule, UsageRules
from controller.metrics.prometheus.sample_times import Times, oldest

Ask = Callable[[str, int, Sequence[str]], Awaitable[tuple[Vector, Times]]]
"""Takes PromQL, its rule's line and grouping labels, and returns the result and its scrape times."""

_Taken = tuple[Point, int | None]
"""A point and its oldest scrape time, if known."""


async def usage_reading(
    rules: UsageRules, names: ResourceNames, namespace: str, pods: Sequence[str], ask: Ask
) -> ResourceReading:
    """Return the usage of the pods that have both CPU and memory series, sorted by name.

    A container's missing or negative value counts as zero. NaN and infinity are omitted, so the pod counts as
    missing that metric.

    Raises:
        PrometheusError: A query failed or is not aggregated by pod, or only one of the two queries has results.
        QueryError: A pod name is invalid.
    """
    cpu, memory = await asyncio.gather(
        _points(rules.cpu, names, namespace, pods, ask), _points(rules.memory, names, namespace, pods, ask)
    )
    for rule, found, other in ((rules.cpu, cpu, memory), (rules.memory, memory, cpu)):
        if other and not found:
            raise PrometheusError(
                f"the rule in line {rule.line} gives nothing for any of the pods; usage needs both cpu and memory",
                f"empty {rule.line}",
            )
    measured = [pod for pod in sorted(pods) if pod in cpu and pod in memory]
    taken = {pod: oldest([*_taken(cpu[pod]), *_taken(memory[pod])]) for pod in measured}
    items = [_item(pod, {"cpu": cpu[pod], "memory": memory[pod]}, taken[pod], rules.window_ns) for pod in measured]
    return ResourceReading(tuple(items), undated=tuple(pod for pod in measured if taken[pod] is None))


async def _points(
    rule: UsageRule, names: ResourceNames, namespace: str, pods: Sequence[str], ask: Ask
) -> dict[str, dict[str, _Taken]]:
    """Return the points and scrape times by pod and container."""
    matchers = Matchers()
    with of_rule(rule.line):
        mapping = LabelMapping(rule.mapping, names)
        matchers.add_equal(mapping.label_of(NAMESPACES), namespace)
        label = mapping.label_of(PODS)
    matchers.add_objects(label, pods)
    labels = (label, rule.container_label)
    with of_rule(rule.line):
        query = matchers.fill(rule.query, "", labels)
    vector, taken = await ask(query, rule.line, labels)
    found: dict[str, dict[str, _Taken]] = {}
    for point in vector.points:
        containers = found.setdefault(point.labels.get(label, ""), {})
        container = point.labels.get(rule.container_label, "")
        if container in containers:
            raise PrometheusError(
                f"the rule in line {rule.line} gives two series or more for one container; let its query aggregate",
                f"ambiguous {rule.line}",
            )
        containers[container] = point, taken.of(point.labels, point.at_ns)
    if found.keys() == {""}:
        raise PrometheusError(
            f"the rule in line {rule.line} gives a series without the label {label}; aggregate by {label}",
            f"unlabelled {rule.line}",
        )
    return found


def _taken(containers: dict[str, _Taken]) -> list[int | None]:
    return [at_ns for _, at_ns in containers.values()]


def _item(pod: str, found: dict[str, dict[str, _Taken]], taken_ns: int | None, window_ns: int) -> PodUsage:
    """Build a pod's usage. Without a scrape time, use the evaluation time like prometheus-adapter."""
    answered_ns = [point.at_ns for containers in found.values() for point, _ in containers.values()]
    names = sorted(set().union(*found.values()))
    containers = []
    for name in names:
        usage = {}
        for resource, points in found.items():
            if name not in points:
                usage[resource] = 0
            elif (value_milli := points[name][0].value_milli) is not None:
                usage[resource] = max(0, value_milli)
        containers.append(ContainerUsage(name, usage))
    return PodUsage(pod, min(answered_ns) if taken_ns is None else taken_ns, window_ns, tuple(containers))
