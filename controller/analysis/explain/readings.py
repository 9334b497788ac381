"""Extract and modify the per-pod values of metric readings."""

from collections.abc import Mapping

from msgspec.structs import replace

from controller.api.observed import (
    ContainerUsage,
    ExternalReading,
    ObjectReading,
    PodsReading,
    PodUsage,
    Reading,
    ResourceReading,
)
from controller.api.spec import ContainerResourceMetric, MetricSpec, ResourceMetric


def with_reading_total(reading: Reading, metric: MetricSpec, total_milli: int, shares: Mapping[str, int]) -> Reading:
    """Set a reading's total, distributed over pods in proportion to `shares`. A failed reading is unchanged."""
    match reading:
        case ObjectReading():
            return replace(reading, value_milli=total_milli)
        case ExternalReading(values_milli=values) if values:
            return replace(reading, values_milli=(total_milli,))
        case PodsReading(samples=samples):
            spread = _spread(total_milli, shares)
            return PodsReading(
                {
                    pod: replace(sample, value_milli=spread.get(pod, sample.value_milli))
                    for pod, sample in samples.items()
                }
            )
        case ResourceReading(items=items) if isinstance(metric, ResourceMetric | ContainerResourceMetric):
            spread = _spread(total_milli, shares)
            container = metric.container if isinstance(metric, ContainerResourceMetric) else ""
            return ResourceReading(
                tuple(
                    _with_usage(item, metric.name, container, spread[item.pod]) if item.pod in spread else item
                    for item in items
                )
            )
        case _:
            return reading


def pod_names(reading: Reading) -> set[str]:
    """Return the names of the pods in a reading."""
    match reading:
        case ResourceReading(items=items):
            return {item.pod for item in items}
        case PodsReading(samples=samples):
            return set(samples)
        case _:
            return set()


def values_milli(reading: Reading, metric: MetricSpec) -> dict[str, int]:
    """Return each pod's value in milli-units, skipping pods with incomplete samples."""
    match reading:
        case PodsReading(samples=samples):
            return {pod: sample.value_milli for pod, sample in samples.items()}
        case ResourceReading(items=items) if isinstance(metric, ResourceMetric | ContainerResourceMetric):
            container = metric.container if isinstance(metric, ContainerResourceMetric) else ""
            values: dict[str, int] = {}
            for item in items:
                used = [entry for entry in item.containers if not container or entry.name == container]
                if used and all(metric.name in entry.usage_milli for entry in used):
                    values[item.pod] = sum(entry.usage_milli[metric.name] for entry in used)
            return values
        case _:
            return {}


def _spread(total_milli: int, shares: Mapping[str, int]) -> dict[str, int]:
    """Split a total into integers proportional to `shares`, preserving the sum."""
    if not shares:
        return {}
    total_shares = sum(shares.values())
    if total_shares <= 0 or min(shares.values()) < 0:
        shares, total_shares = dict.fromkeys(shares, 1), len(shares)
    spread = {pod: total_milli * share // total_shares for pod, share in shares.items()}
    rest = total_milli - sum(spread.values())
    for pod in list(spread)[:rest]:
        spread[pod] += 1
    return spread


def _with_usage(item: PodUsage, resource: str, container: str, milli: int) -> PodUsage:
    """Set a pod's usage by assigning all of it to the first matching container."""
    containers: list[ContainerUsage] = []
    placed = False
    for used in item.containers:
        if container and used.name != container:
            containers.append(used)
            continue
        containers.append(replace(used, usage_milli={**used.usage_milli, resource: 0 if placed else milli}))
        placed = True
    return replace(item, containers=tuple(containers))
