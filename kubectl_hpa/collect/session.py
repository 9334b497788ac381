"""The connections of one command, and the decision to work without hpa-controller."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import cached_property
from typing import Final, TypeVar

import msgspec
from cachetools import TTLCache

from controller.api.events import PostedEvent
from controller.kube.errors import ApiError, AuthError, ConfigurationError, TransportError
from controller.metrics.options import ServerSettings
from controller.recorder.rows import TOP_PATH, TopQuery, TopResponse
from controller.util.clock import SystemClock
from kubectl_hpa.client.client import ApiServerError, ControllerClient, connect_cluster, connect_controller
from kubectl_hpa.client.location import NoControllerError
from kubectl_hpa.client.options import ControllerLocation
from kubectl_hpa.client.permissions import PermissionReader
from kubectl_hpa.client.prometheus import ClusterAccess
from kubectl_hpa.client.reader import ClusterReader
from kubectl_hpa.client.request import add_query, check_version, get_json
from kubectl_hpa.text.errors import IncompatibleError, ResponseError, UnreachableError, UsageError
from kubectl_hpa.text.names import HpaName

T = TypeVar("T")

WATCH_PERIOD_S: Final = 2.0
_EVENT_LISTS_MAX: Final = 8
_BUILT_IN_PERIOD_S: Final = 15.0


class Reached(msgspec.Struct, frozen=True):
    """A controller of this version, and its response."""

    client: ControllerClient
    top: TopResponse

    @property
    def now_ns(self) -> int:
        """The time by the clock that dates the decisions. It differs from this machine's in a fast lab."""
        return self.top.now_ns

    def get_revision(self, key: str) -> tuple[int, str]:
        """Return a value that changes with each sync of an HPA and with the leader. The query must ask for states."""
        state = self.top.states.get(key)
        return state.at_ns if state else 0, self.top.partial


class StatusFallback(msgspec.Struct, frozen=True):
    """Why a command reports from the HPAs' status.

    Attributes:
        reason: The reason, or "" if nothing that the user may read suggests that hpa-controller was ever installed.
        is_absent: Whether hpa-controller is known not to run.
        is_gap: Whether the records should have been available, so that no HPA counts as checked completely.
    """

    reason: str
    is_absent: bool = False
    is_gap: bool = False

    @property
    def now_ns(self) -> int:
        """The time on this machine."""
        return SystemClock().now().wall_ns

    @property
    def note(self) -> str:
        """The sentence that tells the user where the results come from."""
        note = "estimated from the HPA's status"
        return f"{note}; hpa-controller was not used: {self.reason}" if self.reason else note


class Session:
    """Remembers the controller between the reads of one command, and looks for it again after a failure.

    Attributes:
        prometheus: The Prometheus that the user named, or None.
        controller: The controller that was found last, or None.
        namespace: The kubeconfig's namespace, or "" without a kubeconfig.
    """

    def __init__(
        self, location: ControllerLocation, cluster: ClusterAccess | UsageError, prometheus: ServerSettings | None
    ) -> None:
        """Create a session. If there is no kubeconfig, `cluster` is the error for a command that needs one."""
        self.location = location
        self.prometheus = prometheus
        self.controller: ControllerClient | None = None
        self.namespace = cluster.connection.config.namespace if isinstance(cluster, ClusterAccess) else ""
        self._cluster = cluster
        self._events: TTLCache[HpaName, tuple[list[PostedEvent], str]] = TTLCache(_EVENT_LISTS_MAX, _BUILT_IN_PERIOD_S)
        self._is_leader_known = False
        self._expects_controller = bool(location.address or location.lease_namespace)

    @property
    def cluster(self) -> ClusterAccess:
        """The API server. Raises `UsageError` if there is no kubeconfig."""
        if isinstance(self._cluster, UsageError):
            raise self._cluster
        return self._cluster

    @cached_property
    def permissions(self) -> PermissionReader:
        """The reader of the user's permissions."""
        return PermissionReader(self.cluster.client)

    @property
    def period_s(self) -> float:
        """The sync period of the built-in controller."""
        return float(self.location.builtin_flags.get("sync_period_s", _BUILT_IN_PERIOD_S))

    async def ask_controller(self, query: TopQuery, *, is_optional: bool = False) -> Reached | StatusFallback:
        """Return the controller's rows, or the reason to do without them.

        A controller is expected if the user named it, or if it has responded before. Its failure is then an error,
        unless it `is_optional`.

        Raises:
            UnreachableError, ResponseError: An expected controller failed.
        """
        try:
            return await self._ask_leader(query)
        except IncompatibleError as error:
            return StatusFallback(str(error), is_gap=True)
        except (UnreachableError, ResponseError) as error:
            api_error = error.__cause__ if isinstance(error, ApiServerError) else None
            is_cluster_down = isinstance(api_error, TransportError)
            if self._expects_controller or is_cluster_down or isinstance(error, ResponseError):
                if is_optional:
                    return StatusFallback(str(error), is_gap=True)
                raise
            if isinstance(error, NoControllerError):
                return StatusFallback(str(error) if error.has_lease else "", is_absent=not error.may_run_elsewhere)
            # A user who may not look for the controller cannot act on any advice about it.
            return StatusFallback("" if isinstance(api_error, AuthError) else str(error))

    async def read_events(self, hpa: HpaName) -> tuple[list[PostedEvent], str]:
        """Return the result of `ClusterReader.read_events`, which is reused for one sync period."""
        events = self._events.get(hpa)
        if events is None:
            events = self._events[hpa] = await ClusterReader(self.cluster.client, hpa.namespace).read_events(hpa.name)
        return events

    async def poll(
        self, fetch: Callable[[], Awaitable[T]], *, watch: bool, on_error: Callable[[str], object]
    ) -> AsyncIterator[T]:
        """Yield the result of `fetch` once, or with `watch`, until cancelled.

        An error of the first call is raised. Later errors go to `on_error`, without consecutive duplicates, so that a
        watch survives a restart or failover.
        """
        yield await fetch()
        last_error = ""
        while watch:
            # Without the controller, each call lists the pods, and nothing changes between two syncs.
            await asyncio.sleep(WATCH_PERIOD_S if self._expects_controller else self.period_s)
            try:
                result = await fetch()
            except (ApiError, ConfigurationError, UnreachableError, ResponseError) as error:
                if str(error) != last_error:
                    on_error(str(error))
                last_error = str(error)
            else:
                last_error = ""
                yield result

    async def _ask_leader(self, query: TopQuery) -> Reached:
        client = self.controller
        if client is None or not self._is_leader_known:
            cluster = None if self.location.address else (self.cluster.connection, self.cluster.client)
            async with connect_controller(self.location, cluster) as client:
                self.controller = client

        self._is_leader_known = False
        _, top = await get_json(client, add_query(TOP_PATH, query), TopResponse)
        check_version(top.version)
        self._is_leader_known = not top.partial
        self._expects_controller = True
        return Reached(client, top)


@asynccontextmanager
async def open_session(
    location: ControllerLocation, prometheus: ServerSettings | None = None
) -> AsyncIterator[Session]:
    """Yield a session. With the controller's address, a command that needs only its rows needs no kubeconfig.

    Raises:
        ConfigurationError: There is neither an address nor a usable kubeconfig.
        UnreachableError: The block raised an `ApiError`.
    """
    async with AsyncExitStack() as stack:
        cluster: ClusterAccess | UsageError
        try:
            cluster = ClusterAccess(*await stack.enter_async_context(connect_cluster(location)))
        except ConfigurationError as error:
            if not location.address:
                raise
            cluster = UsageError(f"{error}; this command needs a kubeconfig even with --introspection-address")
        yield Session(location, cluster, prometheus)
