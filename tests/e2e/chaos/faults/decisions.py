"""Check a controller's saved syncs, which show the inputs of each decision that the audit log lacks."""

from collections.abc import Iterable, Iterator

from controller.algorithm.record import SyncRecord
from controller.api.observed import ReadFailure
from controller.util.timestamps import format_rfc3339_ms
from tests.e2e.chaos.faults.invariants import Violation
from tests.support.sync_observer import ReplayDiffersError, check_replay


def check_decisions(syncs: Iterable[SyncRecord]) -> Iterator[Violation]:
    """Yield the scale-downs despite a failed metric, and the results that do not follow from their inputs."""
    for sync in syncs:
        failures = [item.message for item in sync.observation.readings if isinstance(item, ReadFailure)]
        before = sync.decision.replicas
        after = sync.result.scaled_to
        if failures and before is not None and after is not None and after < before:
            time = format_rfc3339_ms(sync.now.wall_ns)
            yield Violation("held", f"{sync.autoscaler.key} went from {before} to {after} at {time}, on: {failures[0]}")

        try:
            check_replay([sync])
        except ReplayDiffersError as error:
            yield Violation("replayed", str(error))
