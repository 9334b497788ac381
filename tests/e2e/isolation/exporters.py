"""The series of a hostile pod. Prometheus labels every series with the pod's own namespace."""

from collections.abc import Callable, Iterator
from random import Random
from typing import Final

HOSTILE: Final = "hostile"
METRIC: Final = "rps"
"""The metric of the healthy HPAs."""

WIDE: Final = "wide"
"""The External metric of the hostile HPAs. Its rule does not aggregate."""

_LABELS: Final = f'namespace="{HOSTILE}",pod="exporter",service="front"'


def _export_colliding_names(random: Random) -> Iterator[str]:
    for name in (METRIC, f"{METRIC}_total", f"{METRIC}_seconds_total", f"container_{METRIC}"):
        yield f'{name}{{{_LABELS},container="app"}} {random.choice(("NaN", "+Inf", "-1", "1e300"))}'


def _export_many_names(random: Random) -> Iterator[str]:
    prefix = f"name_{random.randrange(10**6)}_{'n' * random.randrange(100)}"
    return (f"{prefix}_{number}{{{_LABELS}}} 1" for number in range(30_000))


def _export_many_label_names(random: Random) -> Iterator[str]:
    return (f'{METRIC}{{{_LABELS},label_{number}="{random.random()}"}} 1' for number in range(10_000))


def _export_long_labels(random: Random) -> Iterator[str]:
    """Make the response to each hostile HPA's query about 14 MB."""
    count = random.randrange(500, 15_000)
    return (f'{WIDE}{{{_LABELS},id="{number:0{12_000_000 // count}}"}} 1' for number in range(count))


EXPORTER_ATTACKS: Final[dict[str, Callable[[Random], Iterator[str]]]] = {
    "colliding-names": _export_colliding_names,
    "many-names": _export_many_names,
    "many-label-names": _export_many_label_names,
    "long-labels": _export_long_labels,
}
