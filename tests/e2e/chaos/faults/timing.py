"""Sync periods, leader election timing and recovery deadlines for the fault tests."""

from __future__ import annotations

import dataclasses

# Slack for a busy machine.
SLACK_S = 8.0


@dataclasses.dataclass(frozen=True)
class Timing:
    """The sync period and the leader election durations."""

    period_s: float
    lease_s: float
    renew_s: float
    retry_s: float

    @property
    def flags(self) -> tuple[str, ...]:
        """The corresponding flags of `hpa-controller run`."""
        return (
            f"--horizontal-pod-autoscaler-sync-period={self.period_s:g}s",
            f"--leader-elect-lease-duration={self.lease_s:g}s",
            f"--leader-elect-renew-deadline={self.renew_s:g}s",
            f"--leader-elect-retry-period={self.retry_s:g}s",
        )

    @property
    def election_deadline_s(self) -> float:
        """The deadline for electing a leader after a fault: Lease expiry, two retries and slack."""
        return self.lease_s + 2 * self.retry_s + SLACK_S

    def sync_deadline_s(self, baseline_s: float) -> float:
        """Return the deadline for syncing every HPA, given the sync interval measured without faults."""
        return 2 * max(self.period_s, baseline_s) + SLACK_S


NORMAL = Timing(period_s=2.0, lease_s=4.0, renew_s=3.0, retry_s=0.5)
# A short Lease, for tests that restart the controller often.
FAST = Timing(period_s=1.0, lease_s=3.0, renew_s=2.5, retry_s=0.3)
