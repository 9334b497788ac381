"""List the series that a workload could scale on, each with its value."""

import asyncio
import re
from typing import Final

import msgspec

from controller.metrics.prometheus.promql.selectors import NAME, Matcher, format_matchers
from controller.tools.resolver.combination import QUEUE_NAME
from controller.tools.resolver.definition import Definition
from controller.tools.resolver.model import Selector, UnresolvedError, Workload, escape
from controller.tools.resolver.ownership import NAMESPACE_LABEL, build_name_pattern
from controller.tools.resolver.resolver import Resolver, build_rules_file, run_trial

RESOLVED_MAX: Final = 40
_LABELS_MAX: Final = 40
_CONCURRENCY: Final = 4
_PODS_MAX: Final = 5
_LIKELY_LABEL: Final = re.compile(
    r"pod|instance|service|ingress|workload|deployment|app$|job|queue|topic|group|backend"
)
"""Searching all labels of a large Prometheus would take too long. `create` examines every label of its series."""

_LOAD_NAME: Final = re.compile(r"request|message|connection|session|active|running|waiting|pending|flight|jobs|util")
_NOT_LOAD_NAME: Final = re.compile(
    r"^(up$|ALERTS|(go|process|python|jvm|nodejs|dotnet|kube|kubelet|scrape|promhttp|prober|container|envoy)_)"
    r"|_(bucket|created|info|sum)$"
)


class Candidate(msgspec.Struct, frozen=True, rename="camel"):
    """A series name with the metric that `create --metric` derives, or with the reason that it derives none."""

    series: str
    type: str = ""
    query: str = ""
    per_pod: float | None = None
    is_rate: bool = False
    needs_rule: bool = False
    notes: tuple[str, ...] = ()


async def find_names(resolver: Resolver, workload: Workload, pattern: str = "") -> list[str]:
    """Return the names of the series that mention a workload or look like a queue, the likeliest first.

    Without a `pattern` for the names, the series of runtimes and of Kubernetes itself are left out.
    """
    pods = [pod.name for pod in workload.pods[:_PODS_MAX]]
    hosts = [f"{escape(address)}(:[0-9]+)?" for address, pod in workload.addresses.items() if pod in pods]
    mentions = "|".join((*map(escape, pods), *hosts, build_name_pattern(workload)))
    labels = await resolver.list_names(f'{{{NAME}=~".+"}}')
    likely = [label for label in labels if _LIKELY_LABEL.search(label) and not NAMESPACE_LABEL.search(label)]
    matchers = [Matcher(label, "=~", mentions) for label in sorted(likely, key=len)[:_LABELS_MAX]]
    matchers.append(Matcher(NAME, "=~", f".*({pattern or 'queue|backlog|_lag'}).*"))
    lists = await asyncio.gather(*(resolver.list_names(f"{{{format_matchers([item])}}}", NAME) for item in matchers))
    own = {name for names in lists[:-1] for name in names}
    if pattern:
        found = set(lists[-1])
    else:
        queues = {name for name in lists[-1] if not re.match("(workqueue|prometheus|node|apiserver|hpa)_", name)}
        found = {name for name in own | queues if not _NOT_LOAD_NAME.search(name)}
    return sorted(
        found, key=lambda name: (name not in own, not (_LOAD_NAME.search(name) or QUEUE_NAME.search(name)), name)
    )


async def describe_candidates(resolver: Resolver, workload: Workload, names: list[str]) -> list[Candidate]:
    """Resolve and run each series name."""
    limit = asyncio.Semaphore(_CONCURRENCY)

    async def resolve(name: str) -> Definition | UnresolvedError:
        try:
            async with limit:
                return await resolver.resolve(workload, Selector(name))
        except UnresolvedError as error:
            return error

    results = await asyncio.gather(*map(resolve, names))
    candidates = []
    rules = build_rules_file([item for item in results if isinstance(item, Definition)])
    async with resolver.open_router(workload, rules) as router:
        for name, result in zip(names, results, strict=True):
            if isinstance(result, UnresolvedError):
                candidates.append(Candidate(name, notes=(str(result),)))
                continue
            try:
                per_pod = (await run_trial(router, workload, result, "1")).per_pod
                notes = result.warnings
            except UnresolvedError as error:
                per_pod = None
                notes = (str(error),)
            kind = "Pods" if result.is_per_pod else "External"
            is_rate = result.name.endswith("_per_second")
            candidates.append(Candidate(name, kind, result.query, per_pod, is_rate, result.rule is not None, notes))
    return sorted(candidates, key=lambda item: item.per_pod is None)
