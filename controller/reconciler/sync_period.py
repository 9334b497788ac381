"""The sync period of each HPA, which the `hpa-controller.io/sync-period` annotation can override."""

from dataclasses import dataclass

from controller.api.objects import HorizontalPodAutoscaler
from controller.informer.store import Store
from controller.util.timestamps import NANOSECONDS


@dataclass(frozen=True)
class SyncPeriods:
    """Looks up sync periods. `min_s` is the value of `--min-sync-period`."""

    autoscalers: Store[HorizontalPodAutoscaler]
    default_s: float
    min_s: float

    def get_s(self, key: str) -> float:
        """Return the period of the HPA `namespace/name`, or the default if the HPA does not exist."""
        hpa = self.autoscalers.get(key)
        if hpa is None or not (requested_ns := hpa.spec.extensions.sync_period_ns):
            return self.default_s
        return max(requested_ns / NANOSECONDS, min(self.min_s, self.default_s))
