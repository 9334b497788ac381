"""The metrics interface of informers and the reconciler."""

from typing import Protocol

from controller.api.outcome import Action, Cause


class Monitor(Protocol):
    """Receiver of measurements, like upstream's `monitor.Monitor`. Its methods never raise or block."""

    def reconciled(self, action: Action, cause: Cause, duration_s: float) -> None:
        """Record the result and duration of a sync."""
        ...

    def metric_computed(self, action: Action, cause: Cause, metric_type: str, duration_s: float) -> None:
        """Record the result and duration of evaluating one metric."""
        ...

    def replicas_desired(self, namespace: str, name: str, replicas: int) -> None:
        """Record the desired replica count of an HPA."""
        ...

    def autoscalers_counted(self, change: int) -> None:
        """Add `change` to the number of HPAs: 1 for a new HPA, -1 for a deleted one."""
        ...

    def sync_started(self, lag_s: float) -> None:
        """Record that a sync started `lag_s` seconds after its scheduled time."""
        ...

    def stale_sync_skipped(self) -> None:
        """Count a sync that was skipped because the HPA cache is behind the last status write."""
        ...

    def sync_postponed(self, reason: str) -> None:
        """Count a sync that was requeued without a decision. `reason` becomes a label value."""
        ...

    def watch_restarted(self, resource: str, reason: str) -> None:
        """Count a watch that ended abnormally or needed a relist."""
        ...
