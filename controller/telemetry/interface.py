"""Time, leadership and instruments."""

from typing import Protocol

from controller.api.outcome import Action, Cause


class Monitor(Protocol):
    """The numbers we publish, as observations; none of these raises or blocks."""

    def reconciled(self, action: Action, cause: Cause, duration_s: float) -> None:
        """One sync that reached §4 has ended (§17.3)."""
        ...

    def metric_computed(self, action: Action, cause: Cause, metric_type: str, duration_s: float) -> None:
        """One metric was evaluated (§17.4)."""
        ...

    def replicas_desired(self, namespace: str, name: str, replicas: int) -> None:
        """§17.5."""
        ...

    def autoscalers_counted(self, change: int) -> None:
        """An HPA was added (1) or deleted (-1) (§3.6, §3.8)."""
        ...

    def sync_started(self, lag_s: float) -> None:
        """Record that a sync started `lag_s` seconds after its scheduled time."""
        ...

    def stale_sync_skipped(self) -> None:
        """Count a sync that was skipped because the HPA cache is behind the last status write."""
        ...

    def sync_postponed(self, reason: str) -> None:
        """A due sync was not decided; the reason is one of a few words."""
        ...

    def watch_restarted(self, resource: str, reason: str) -> None:
        """A watch ended abnormally or its resource was listed anew."""
        ...
