"""Summary statistics of a simulation."""

import math
from typing import Final

import msgspec

from controller.algorithm.result import Effect
from controller.analysis.simulation.loop import Step

_HOUR_S: Final = 3_600.0


class Summary(msgspec.Struct, frozen=True, rename="camel"):
    """The result of a simulation, as printed by `simulate -o json`.

    Attributes:
        replicas_least, replicas_mean, replicas_most: Replica counts, including the initial count.
        reversals: The number of rescales in the opposite direction to the previous one.
        short_s: The time during which the load per ready pod was more than 10% above the target.
        lost: The fraction of the load that pods could not serve.
        worst: The peak load per ready pod relative to the target. None if there was load but no ready pod.
        raised_s: The time during which extensions raised the replica count.
        extensions: The messages of the extensions in the last sync.
    """

    replicas_least: int
    replicas_mean: float
    replicas_most: int
    pod_hours: float
    scale_ups: int
    scale_downs: int
    reversals: int
    short_s: float = msgspec.field(name="overloadedSeconds")
    lost: float
    worst: float | None
    duration_s: float = msgspec.field(name="durationSeconds")
    raised_s: float = msgspec.field(name="raisedSeconds")
    extensions: tuple[str, ...]


class SummaryBuilder:
    """Accumulates simulation steps into a `Summary`."""

    def __init__(self) -> None:
        self._least, self._most = math.inf, 0
        self._ups = self._downs = self._reversals = 0
        self._raised_s = 0.0
        self._effects: tuple[Effect, ...] = ()
        self._upwards: bool | None = None
        self._duration_s = self._replica_s = self._short_s = self._load_s = self._lost_s = self._worst = 0.0

    def add(self, step: Step) -> None:
        """Add the next step."""
        before, scaled_to, interval = step.decision.replicas or 0, step.conclusion.scaled_to, step.interval
        after = before if scaled_to is None else scaled_to
        self._least, self._most = min(self._least, before, after), max(self._most, before, after)
        if after != before:
            self._count_rescale(upwards=after > before)
        self._effects, builtin = step.decision.effects, step.decision.builtin_desired
        if builtin is not None and after > builtin:
            self._raised_s += interval.length_s
        self._duration_s += interval.length_s
        self._replica_s += interval.replica_s
        self._short_s += interval.overloaded_s
        self._load_s += interval.load_s
        self._lost_s += interval.lost_s
        self._worst = max(self._worst, interval.peak)

    def summary(self) -> Summary:
        """Summarize the steps so far. There must be at least one."""
        return Summary(
            replicas_least=int(self._least),
            replicas_mean=self._replica_s / self._duration_s,
            replicas_most=self._most,
            pod_hours=self._replica_s / _HOUR_S,
            scale_ups=self._ups,
            scale_downs=self._downs,
            reversals=self._reversals,
            short_s=self._short_s,
            lost=self._lost_s / self._load_s if self._load_s else 0.0,
            worst=None if self._worst == math.inf else self._worst,
            duration_s=self._duration_s,
            raised_s=self._raised_s,
            extensions=tuple(effect.message for effect in self._effects),
        )

    def _count_rescale(self, *, upwards: bool) -> None:
        self._ups += upwards
        self._downs += not upwards
        self._reversals += self._upwards is not None and self._upwards != upwards
        self._upwards = upwards
