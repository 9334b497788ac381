"""Per-HPA metrics for the chart's alerts.

To limit cardinality, the gauges have series only for HPAs with a problem.
"""

from collections.abc import Iterable
from typing import Final

import msgspec
from prometheus_client.core import Metric

from controller.algorithm.record import SyncRecord
from controller.algorithm.result import Path
from controller.api.conditions import ABLE_TO_SCALE, SCALING_ACTIVE, SCALING_LIMITED
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import known_sample_times
from controller.telemetry.families import counter, gauge
from controller.util.timestamps import NANOSECONDS

STALE_S: Final = 120.0
"""Sample age above which a metric is reported as stale. metrics-server scrapes every 15 to 60 s."""

_TOO_MANY: Final = "TooManyReplicas"
_SCALE_FAILURES: Final = ("FailedGetScale", "FailedRescale")
_METRIC_PATHS: Final = (Path.METRICS, Path.UNDECIDED)
"""The decision paths that evaluate metrics, successfully or not."""

_LABELS: Final = ("namespace", "hpa_name")
_Name = tuple[str, str]
"""An HPA's values for `_LABELS`."""


class _Problems(msgspec.Struct, gc=False):
    """The problems seen in an HPA's last sync. `inactive` is the type and reason of a False condition."""

    inactive: tuple[str, str] | None
    held_at_max: bool
    age_s: float | None


_UNDECODABLE: Final = _Problems((ABLE_TO_SCALE, "NotUnderstood"), held_at_max=False, age_s=None)


class _Rescales(msgspec.Struct, gc=False):
    """Scale operations of one HPA. `reversals` counts changes of direction."""

    up: int = 0
    down: int = 0
    reversals: int = 0
    last_up: bool | None = None


class AlertMetrics:
    """Sync observer and HPA event handler that tracks inactive, limited, stale and flapping HPAs."""

    def __init__(self) -> None:
        self._last: dict[_Name, _Problems] = {}
        self._extensions: dict[_Name, set[str]] = {}
        self._rescales: dict[_Name, _Rescales] = {}

    def __call__(self, sync: SyncRecord) -> None:
        """Update the state of the synced HPA."""
        key = sync.autoscaler.namespace, sync.autoscaler.name
        problems = _Problems(_find_false_condition(sync), _is_limited_by_max(sync), _get_stale_age_s(sync))
        if problems.inactive is None and not problems.held_at_max and problems.age_s is None:
            self._last.pop(key, None)
        else:
            self._last[key] = problems
        self._extensions.pop(key, None)
        if sync.decision.effects:
            self._extensions[key] = {effect.name for effect in sync.decision.effects}
        replicas = sync.decision.replicas
        scaled_to = sync.result.scaled_to
        if scaled_to is not None and replicas is not None:
            self._count_rescale(key, up=scaled_to > replicas)

    def on_change(self, old: HorizontalPodAutoscaler | None, new: HorizontalPodAutoscaler | None) -> None:
        """Drop the state of a deleted HPA, and mark an undecodable HPA as inactive."""
        if old is not None and not old.same_uid(new):
            for states in (self._last, self._rescales, self._extensions):
                states.pop((old.namespace, old.name), None)
        if new is not None and new.problem is not None:
            self._last[new.namespace, new.name] = _UNDECODABLE

    def _count_rescale(self, key: _Name, *, up: bool) -> None:
        rescales = self._rescales.setdefault(key, _Rescales())
        if up:
            rescales.up += 1
        else:
            rescales.down += 1
        if rescales.last_up is not None and rescales.last_up != up:
            rescales.reversals += 1
        rescales.last_up = up

    def collect(self, *, syncing: bool) -> Iterable[Metric]:
        """Yield the metrics. On a standby (`syncing` is False), the gauges would be stale and have no series."""
        last = list(self._last.items()) if syncing else []
        yield gauge(
            "hpa_controller_inactive",
            "1 for each HPA whose AbleToScale or ScalingActive condition is False.",
            [((*key, *state.inactive), 1.0) for key, state in last if state.inactive is not None],
            (*_LABELS, "condition", "reason"),
        )
        yield gauge(
            "hpa_controller_held_at_max",
            "1 for each HPA whose recommendation exceeds maxReplicas, unless minReplicas equals maxReplicas.",
            [(key, 1.0) for key, state in last if state.held_at_max],
            _LABELS,
        )
        yield gauge(
            "hpa_controller_stale_metric_age_seconds",
            f"Age of an HPA's stalest metric, if above {STALE_S:g} seconds.",
            [(key, state.age_s) for key, state in last if state.age_s is not None],
            _LABELS,
        )
        extensions = list(self._extensions.items()) if syncing else []
        yield gauge(
            "hpa_controller_extension_active",
            "1 for each extension that was active in an HPA's last sync.",
            [((*key, name), 1.0) for key, names in extensions for name in sorted(names)],
            (*_LABELS, "extension"),
        )
        rescales = list(self._rescales.items())
        by_direction = [((*key, "up"), state.up) for key, state in rescales]
        by_direction += [((*key, "down"), state.down) for key, state in rescales]
        yield counter("hpa_controller_rescales", "Scale operations per HPA.", by_direction, (*_LABELS, "direction"))
        reversals = [(key, state.reversals) for key, state in rescales]
        yield counter("hpa_controller_reversals", "Changes of scaling direction per HPA.", reversals, _LABELS)


def _find_false_condition(sync: SyncRecord) -> tuple[str, str] | None:
    """Return the type and reason of the condition that prevents scaling, if any."""
    for kind in (ABLE_TO_SCALE, SCALING_ACTIVE):
        condition = sync.result.status.condition(kind)
        if condition is not None and condition.status == "False":
            return kind, condition.reason
    if sync.result.replicas_desired is None:  # The legacy algorithm reports failures only as events.
        for event in sync.result.events:
            if event.type == "Warning":
                return ABLE_TO_SCALE if event.reason in _SCALE_FAILURES else SCALING_ACTIVE, event.reason
    return None


def _is_limited_by_max(sync: SyncRecord) -> bool:
    if sync.decision.path not in _METRIC_PATHS:
        return False  # ScalingLimited is left over from an earlier sync.
    spec = sync.autoscaler.spec
    limited = sync.result.status.condition(SCALING_LIMITED) or sync.decision.limit  # Legacy HPAs have no conditions.
    if limited is None or limited.reason != _TOO_MANY:
        return False
    return spec.replicas_max > (1 if spec.replicas_min is None else spec.replicas_min)


def _get_stale_age_s(sync: SyncRecord) -> float | None:
    """Return the age of the stalest metric, measured by its newest sample, or None if no metric is stale."""
    newest = [max(times) for times, _ in map(known_sample_times, sync.observation.readings) if times]
    if not newest:
        return None
    age_s = (sync.now.wall_ns - min(newest)) / NANOSECONDS
    return age_s if age_s > STALE_S else None
