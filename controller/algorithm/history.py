"""The state kept for an HPA between syncs: upstream's `recommendations`, `scaleUpEvents` and `scaleDownEvents`."""

from collections.abc import Mapping
from typing import Final, Literal, TypeVar

import msgspec
from msgspec.structs import replace

from controller.util.timestamps import NANOSECONDS

Direction = Literal["up", "down"]

POLICY_PERIOD_MAX_NS: Final = 1_800 * NANOSECONDS
"""The API's limit for a scaling policy's `periodSeconds`."""

_T = TypeVar("_T")


class Recommendation(msgspec.Struct, frozen=True, gc=False):
    """A proposed replica count before stabilization, with its monotonic timestamp."""

    replicas: int
    at_ns: int


class ScaleEvent(msgspec.Struct, frozen=True, gc=False):
    """A rescale by `change` replicas (always positive), with its monotonic timestamp.

    An `outdated` event may be overwritten, even if a longer policy period is configured later.
    """

    change: int
    at_ns: int
    outdated: bool = False


class RolloutState(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """The rollout safeguard's state for one metric.

    Attributes:
        replicas, ratio: The replica count and usage ratio of the last sync in which all pods were warm.
        spikes: The highest usage ratio that each starting pod had before it was ready, by pod name.
        warm: The start time of each pod that has been warm, by pod name. StatefulSets reuse names.
    """

    replicas: int = 0
    ratio: float = 0.0
    spikes: Mapping[str, float] = {}
    warm: Mapping[str, int | None] = {}


class ExtensionState(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """The state of the extensions.

    Attributes:
        failing_since_ns: The monotonic time at which metrics began to fail, for the fallback.
        held: Recommendations whose timestamps the outage safeguard advanced by the time without metrics.
        synced_ns: The monotonic time of the last sync with the outage safeguard.
        rollout: The rollout safeguard's state by metric index.
        delayed_since_ns: The monotonic time since which the safeguards have delayed a change, by direction.
            `delay.limit_to_warm_up` can move it back.
        builtin_recommendations: The built-in controller's recommendations, or None if they equal this controller's.
    """

    failing_since_ns: int | None = None
    held: tuple[Recommendation, ...] = ()
    synced_ns: int | None = None
    rollout: Mapping[int, RolloutState] = {}
    delayed_since_ns: Mapping[Direction, int] = {}
    builtin_recommendations: tuple[Recommendation, ...] | None = None


class History(msgspec.Struct, frozen=True, gc=False):
    """The recommendations and scale events of one HPA. `recommendations` is None until the scale is first read.

    As upstream does, a new entry overwrites an outdated entry. The surviving entries matter if a window is extended.
    """

    recommendations: tuple[Recommendation, ...] | None = None
    scale_ups: tuple[ScaleEvent, ...] = ()
    scale_downs: tuple[ScaleEvent, ...] = ()
    extensions: ExtensionState = ExtensionState()

    def with_extensions(self, **fields: object) -> "History":
        """Return the history with the given fields of `ExtensionState` replaced."""
        return replace(self, extensions=replace(self.extensions, **fields))

    def without_extensions(self) -> "History":
        """Return the history that the built-in controller would have after the same observations and rescales."""
        builtin = self.extensions.builtin_recommendations
        return History(self.recommendations if builtin is None else builtin, self.scale_ups, self.scale_downs)

    def with_initial_recommendation(self, replicas: int, monotonic_ns: int) -> "History":
        """Return the history with `replicas` as its first recommendation, unless it is already initialized.

        This is the bookkeeping of upstream's `recordInitialRecommendation`.
        """
        if self.recommendations is not None:
            return self
        first = (Recommendation(replicas, monotonic_ns),)
        return replace(self, recommendations=first)

    def with_recommendation(self, recommendation: Recommendation, slot: int | None) -> "History":
        """Return the history with a recommendation stored at index `slot`, or appended if `slot` is None."""
        return replace(self, recommendations=_store(self.recommendations or (), recommendation, slot))

    def with_scale_event(self, change: int, monotonic_ns: int, longest_period_s: int) -> "History":
        """Return the history with a rescale by `change` replicas, which is negative for a scale-down.

        Events in the same direction that are older than `longest_period_s` become outdated.
        This is the bookkeeping of upstream's `storeScaleEvent` and `markScaleEventsOutdated`.
        """
        event = ScaleEvent(abs(change), monotonic_ns)
        cutoff_ns = monotonic_ns - longest_period_s * NANOSECONDS
        if change > 0:
            return replace(self, scale_ups=_with_event(self.scale_ups, event, cutoff_ns))
        return replace(self, scale_downs=_with_event(self.scale_downs, event, cutoff_ns))


def get_replicas_change_per_period(events: tuple[ScaleEvent, ...], period_s: int, monotonic_ns: int) -> int:
    """Sum the replica changes of the last `period_s` seconds.

    This corresponds to upstream's `getReplicasChangePerPeriod`.
    """
    cutoff_ns = monotonic_ns - period_s * NANOSECONDS
    return sum(event.change for event in events if event.at_ns > cutoff_ns)


def _with_event(events: tuple[ScaleEvent, ...], event: ScaleEvent, cutoff_ns: int) -> tuple[ScaleEvent, ...]:
    marked = tuple(replace(old, outdated=True) if old.at_ns < cutoff_ns else old for old in events)
    slot = max((index for index, old in enumerate(marked) if old.outdated), default=None)
    return _store(marked, event, slot)


def _store(entries: tuple[_T, ...], entry: _T, slot: int | None) -> tuple[_T, ...]:
    if slot is None:
        return (*entries, entry)
    return (*entries[:slot], entry, *entries[slot + 1 :])
