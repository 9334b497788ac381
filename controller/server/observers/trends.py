"""The latest metric values and recent replica counts of each HPA, for the dashboard's overview."""

from typing import Final

from controller.algorithm.record import SyncRecord
from controller.analysis.charts.points import Point, build_point
from controller.api.objects import HorizontalPodAutoscaler

TREND_SYNCS: Final = 40


class TrendStore:
    """Sync observer and HPA event handler that keeps each HPA's last point and last `TREND_SYNCS` replica counts."""

    def __init__(self) -> None:
        self._trends: dict[str, tuple[Point, tuple[int, ...]]] = {}

    def __call__(self, sync: SyncRecord) -> None:
        """Append a sync to its HPA's trend."""
        hpa = sync.autoscaler
        point = build_point(sync.now.wall_ns, hpa.spec, sync.observation.pods, sync.decision, sync.write)
        counts, replicas = self.get(hpa.key)[1], point.replicas
        self._trends[hpa.key] = point, counts if replicas is None else (*counts[1 - TREND_SYNCS :], replicas)

    def on_change(self, old: HorizontalPodAutoscaler | None, new: HorizontalPodAutoscaler | None) -> None:
        """Drop the sparkline data of a deleted or recreated HPA."""
        if old is not None and not old.same_uid(new):
            self._trends.pop(old.key, None)

    def get(self, key: str) -> tuple[Point | None, tuple[int, ...]]:
        """Return the last point (None before the first sync) and the replica counts, oldest first."""
        return self._trends.get(key, (None, ()))
