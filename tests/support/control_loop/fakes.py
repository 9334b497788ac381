"""In-memory fakes of the control loop's dependencies. A shared `Journal` records the order of their writes."""

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from typing import Final

import msgspec

from controller.api.events import Action, Cause, Event
from controller.api.objects import HorizontalPodAutoscaler, ScaleReading
from controller.api.observed import ReadFailure, Reading, Scale, ScaleFailure
from controller.api.spec import Reference
from controller.api.status import Status
from controller.kube.errors import ApiError, Conflict, NotFound, NotLeading
from controller.metrics.client import MetricQuery
from controller.telemetry.monitor import PrometheusMonitor
from controller.util.timestamps import NANOSECONDS, Now
from tests.support.control_loop.tasks import now_s

WALL_NS: Final = 1_750_000_000 * NANOSECONDS
MONOTONIC_NS: Final = 5_000_000 * NANOSECONDS

Hook = Callable[[], None]
"""A callback that changes the cluster while a request is in flight."""

Gate = Callable[[], AbstractAsyncContextManager[None]]
"""A context that each request enters before it is sent, like a client-side rate limit."""


class LoopClock:
    """A `Clock` that follows the event loop's virtual time."""

    def now(self) -> Now:
        elapsed_ns = round(now_s() * NANOSECONDS)
        return Now(WALL_NS + elapsed_ns, MONOTONIC_NS + elapsed_ns)


class FakeLeadership:
    """A `Leadership` that the test controls."""

    def __init__(self) -> None:
        self.term = 1
        self.leading = True

    def check(self) -> None:
        if not self.leading:
            raise NotLeading("not the leader")

    def lose(self) -> None:
        self.leading = False

    def win(self) -> None:
        self.leading = True
        self.term += 1


class Journal:
    """The accepted writes in order, such as `scale 5`, `status 3→5` and `event SuccessfulRescale`."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def write(self, line: str) -> None:
        self.lines.append(line)


class ScaleWrite(msgspec.Struct, frozen=True):
    """An accepted scale write. `before` is the replica count that it replaced."""

    at_s: float
    name: str
    before: int
    replicas: int


def slow(wait_s: float) -> Gate:
    """Return a gate that delays every request."""

    @asynccontextmanager
    async def gate() -> AsyncIterator[None]:
        await asyncio.sleep(wait_s)
        yield

    return gate


class FakeScales:
    """A fake scale client with resourceVersion checks and a cache that the test updates."""

    def __init__(self, election: FakeLeadership, journal: Journal) -> None:
        self.journal = journal
        self.accepted: list[ScaleWrite] = []
        self.attempted_s: list[float] = []
        self.live_reads = 0
        self.read_s = 0.0
        self.write_s = 0.0
        self.gate: Gate = nullcontext
        self.write_gate: Gate = nullcontext
        self.read_failures: deque[ScaleFailure] = deque()
        self.write_faults: deque[Exception] = deque()
        self.while_reading: deque[Hook] = deque()
        self.while_writing: deque[Hook] = deque()
        self._election = election
        self._scales: dict[tuple[str, str], Scale] = {}
        self._cached: dict[tuple[str, str], Scale] = {}
        self._version = 100

    def put(self, namespace: str, name: str, scale: Scale) -> None:
        """Store a target's scale under a new resourceVersion."""
        self._version += 1
        self._scales[namespace, name] = msgspec.structs.replace(scale, version=str(self._version))

    def set_replicas(self, namespace: str, name: str, replicas: int) -> None:
        """Set the replica count, like `kubectl scale`."""
        self.put(namespace, name, msgspec.structs.replace(self._scales[namespace, name], replicas=replicas))

    def delete(self, namespace: str, name: str) -> None:
        """Delete a target without updating the cache."""
        del self._scales[namespace, name]

    def replicas(self, namespace: str, name: str) -> int:
        """Return the replica count on the server."""
        return self._scales[namespace, name].replicas

    def cache(self, namespace: str, name: str) -> None:
        """Copy the server's current scale into the cache."""
        self._cached[namespace, name] = self._scales[namespace, name]

    async def read(self, namespace: str, target: Reference, *, live: bool) -> ScaleReading:
        key = namespace, target.name
        if not live and key in self._cached:
            return ScaleReading(self._cached[key], live=False)
        async with self.gate():
            return await self._read_live(namespace, target)

    async def _read_live(self, namespace: str, target: Reference) -> ScaleReading:
        key = namespace, target.name
        self.live_reads += 1
        await asyncio.sleep(self.read_s / 2)
        found = self._scales.get(key)
        if self.read_failures:
            return ScaleReading(self.read_failures.popleft(), live=True)
        if self.while_reading:
            self.while_reading.popleft()()
        await asyncio.sleep(self.read_s / 2)
        return ScaleReading(found or ScaleFailure(f"deployments.apps {target.name!r} not found"), live=True)

    async def write(
        self, namespace: str, target: Reference, scale: Scale, replicas: int, may_send: Callable[[], None]
    ) -> None:
        async with self.gate(), self.write_gate():
            self._election.check()
            may_send()
            await self._write(namespace, target, scale, replicas)

    async def _write(self, namespace: str, target: Reference, scale: Scale, replicas: int) -> None:
        self.attempted_s.append(now_s())
        await asyncio.sleep(self.write_s / 2)
        if self.while_writing:
            self.while_writing.popleft()()
        if self.write_faults:
            raise self.write_faults.popleft()
        before = self._scales.get((namespace, target.name))
        if before is None:
            raise NotFound(f"deployments.apps {target.name!r} not found", 404)
        if (before.uid, before.version) != (scale.uid, scale.version):
            raise conflict()
        self.put(namespace, target.name, msgspec.structs.replace(before, replicas=replicas))
        self.accepted.append(ScaleWrite(now_s(), target.name, before.replicas, replicas))
        self.journal.write(f"scale {replicas}")
        await asyncio.sleep(self.write_s / 2)


class FakeStatuses:
    """A fake status writer. `stored` holds the last accepted status of each HPA."""

    def __init__(self, election: FakeLeadership, journal: Journal) -> None:
        self.stored: dict[str, Status] = {}
        self.writes = 0
        self.write_s = 0.0
        self.gate: Gate = nullcontext
        self.faults: deque[Exception] = deque()
        self.observers: list[Callable[[HorizontalPodAutoscaler, Status], None]] = []
        self._election = election
        self._journal = journal

    async def write(self, autoscaler: HorizontalPodAutoscaler, status: Status, may_send: Callable[[], None]) -> str:
        async with self.gate():
            self._election.check()
            may_send()
            await self._write(autoscaler, status)
            return str(int(autoscaler.version) + 1)

    async def _write(self, autoscaler: HorizontalPodAutoscaler, status: Status) -> None:
        await asyncio.sleep(self.write_s)
        if self.faults:
            raise self.faults.popleft()
        self.writes += 1
        self.stored[autoscaler.key] = status
        self._journal.write(f"status {status.replicas_current}→{status.replicas_desired}")
        for observer in self.observers:
            observer(autoscaler, status)


class FakeRecorder:
    """A fake event recorder."""

    def __init__(self, journal: Journal) -> None:
        self.events: list[tuple[str, Event]] = []
        self._journal = journal

    def emit(self, autoscaler: HorizontalPodAutoscaler, event: Event) -> None:
        self.events.append((autoscaler.key, event))
        self._journal.write(f"event {event.reason}")

    def reasons(self) -> list[str]:
        return [event.reason for _, event in self.events]


class FakeMetrics:
    """A fake metrics client with a response and a delay per query. Unknown queries fail by default."""

    def __init__(self) -> None:
        self.responses: dict[MetricQuery, Reading] = {}
        self.default: Reading = ReadFailure("the metrics API is down")
        self.read_s: dict[MetricQuery, float] = {}
        self.raises: dict[MetricQuery, BaseException] = {}
        self.gate: Gate = nullcontext
        self.queries: list[MetricQuery] = []
        self.while_reading: deque[Hook] = deque()
        self.in_flight = 0

    async def read(self, query: MetricQuery) -> Reading:
        self.queries.append(query)
        self.in_flight += 1
        try:
            async with self.gate():
                await asyncio.sleep(self.read_s.get(query, 0.0))
            if self.while_reading:
                self.while_reading.popleft()()
            if query in self.raises:
                raise self.raises[query]
            return self.responses.get(query, self.default)
        finally:
            self.in_flight -= 1


class FakeMonitor(PrometheusMonitor):
    """A monitor that stores the observations of informers and syncs."""

    def __init__(self) -> None:
        super().__init__()
        self.reconciliations: list[tuple[Action, Cause]] = []
        self.computations: list[tuple[Action, Cause, str]] = []
        self.desired: dict[tuple[str, str], int] = {}
        self.autoscalers = 0
        self.postponed: Counter[str] = Counter()
        self.restarts: list[tuple[str, str]] = []
        self.lags_s: list[float] = []
        self.stale_skips = 0

    def observe_reconciliation_result(self, action: Action, cause: Cause, duration_s: float) -> None:
        assert duration_s >= 0
        self.reconciliations.append((action, cause))

    def observe_metric_computation_result(
        self, action: Action, cause: Cause, metric_type: str, duration_s: float
    ) -> None:
        assert duration_s >= 0
        self.computations.append((action, cause, metric_type))

    def observe_desired_replicas(self, namespace: str, name: str, replicas: int) -> None:
        self.desired[namespace, name] = replicas

    def delete_desired_replicas(self, namespace: str, name: str) -> None:
        self.desired.pop((namespace, name), None)

    def add_hpa_count(self, change: int) -> None:
        self.autoscalers += change

    def observe_sync_lag(self, lag_s: float) -> None:
        self.lags_s.append(lag_s)

    def count_stale_sync_skip(self) -> None:
        self.stale_skips += 1

    def count_postponed_sync(self, reason: str) -> None:
        self.postponed[reason] += 1

    def count_watch_restart(self, resource: str, reason: str) -> None:
        self.restarts.append((resource, reason))


def conflict() -> Conflict:
    """Build a 409 Conflict error."""
    return Conflict("the object has been modified", 409)


def api_error(message: str = "internal error", status: int = 500) -> ApiError:
    """Build a generic API error."""
    return ApiError(message, status)
