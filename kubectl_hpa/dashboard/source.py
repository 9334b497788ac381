"""The dashboard's data.

The overview shows the controller's rows at once, and adds the findings when a slower read of the cluster has finished.
All browsers share both, and nothing is read while no page is open.
"""

import asyncio
import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from http import HTTPStatus
from typing import Final, NamedTuple

from cachetools import LRUCache
from msgspec.structs import replace

from controller.kube.errors import ApiError, ConfigurationError
from controller.recorder.rows import InstanceStatus, TopQuery, TopResponse
from kubectl_hpa.collect.collect import Effort, SnapshotScope, collect
from kubectl_hpa.collect.rows import list_rows
from kubectl_hpa.collect.session import Reached, Session, StatusFallback
from kubectl_hpa.dashboard.background import PAUSE_MIN_S, BackgroundRead
from kubectl_hpa.dashboard.index import HpaIndex
from kubectl_hpa.dashboard.model import Detail, DetailQuery, HpaNotFoundError, Overview, OverviewQuery, UnavailableError
from kubectl_hpa.dashboard.page import PENDING, HpaPage, describe_unlisted
from kubectl_hpa.dashboard.timeline import SeenStatuses
from kubectl_hpa.diagnosis.diagnose import diagnose
from kubectl_hpa.diagnosis.finding import Finding
from kubectl_hpa.diagnosis.remedies import ALL_PERMISSIONS, list_namespaces
from kubectl_hpa.text.errors import CommandError, ResponseError
from kubectl_hpa.text.names import HpaName

FINDINGS_WAIT_S: Final = 0.5
ESTIMATE_WAIT_S: Final = 15.0
"""Without the controller, the rows need the slower read too. This is less than the timeout in dashboard.js."""

_INDEX_TTL_S_PER_HPA: Final = 0.0015
"""The rows take longer with more HPAs, so they are reused for longer: one sync period at 10,000 HPAs."""

_PAGES_MAX: Final = 8


class _Diagnosis(NamedTuple):
    """The findings about all HPAs, and their rows if the controller supplied none."""

    findings: Sequence[Finding]
    estimated: TopResponse | None = None
    notes: tuple[str, ...] = ()


class ClusterSource:
    """Provides the data of the pages.

    Attributes:
        namespace: The only namespace of the overview, or "" for all.
    """

    def __init__(self, session: Session, namespace: str = "") -> None:
        self.namespace = namespace
        self._session = session
        self._diagnosis = BackgroundRead[_Diagnosis]()
        self._statuses = SeenStatuses()
        self._pages: LRUCache[str, HpaPage] = LRUCache(_PAGES_MAX)
        self._rows_lock = asyncio.Lock()
        self._source: Reached | StatusFallback | None = None
        self._source_expires_s = -math.inf
        self._indexed: tuple[TopResponse, _Diagnosis | None, HpaIndex] | None = None

    async def aclose(self) -> None:
        """Cancel the reads in progress."""
        await asyncio.gather(self._diagnosis.close(), *(page.close() for page in self._pages.values()))

    async def get_overview(self, query: OverviewQuery) -> Overview:
        """Return a filtered and sorted page of HPAs. Raises `UnavailableError`."""
        with _map_errors():
            source = await self._ask_controller()
            wait_s = FINDINGS_WAIT_S if isinstance(source, Reached) else ESTIMATE_WAIT_S
            diagnosis = await self._diagnosis.get(lambda: self._diagnose(source), wait_s, revision=type(source))

        if isinstance(source, Reached):
            top = source.top
        elif diagnosis and diagnosis.estimated:
            top = diagnosis.estimated
        else:
            raise UnavailableError("still reading the HPAs")

        overview = self._get_index(top, diagnosis).select(query)
        namespaces = list_namespaces(key for finding in overview.findings for key in (finding.about, *finding.hpas))
        permissions = await self._session.permissions.read(namespaces) if namespaces else ALL_PERMISSIONS
        findings = [item.for_user(permissions) for item in overview.findings]
        return replace(overview, findings=findings, notes=diagnosis.notes if diagnosis else (PENDING,))

    async def get_detail(self, key: str, query: DetailQuery) -> Detail:
        """Return the page of the HPA `namespace/name`. Raises `HpaNotFoundError` or `UnavailableError`."""
        if key not in self._pages:
            self._pages[key] = HpaPage(self._session, HpaName.from_key(key), self._statuses)
        with _map_errors():
            return await self._pages[key].read(query)

    async def _ask_controller(self) -> Reached | StatusFallback:
        time_s = asyncio.get_running_loop().time
        async with self._rows_lock:
            if self._source is None or time_s() >= self._source_expires_s:
                self._source = source = await self._session.ask_controller(TopQuery(self.namespace, states=True))
                ttl_s = len(source.top.rows) * _INDEX_TTL_S_PER_HPA if isinstance(source, Reached) else PAUSE_MIN_S
                self._source_expires_s = time_s() + ttl_s
            return self._source

    async def _diagnose(self, source: Reached | StatusFallback) -> _Diagnosis:
        try:
            snapshot = await collect(self._session, SnapshotScope(self.namespace, effort=Effort.OVERVIEW), source)
        except ApiError as error:
            if isinstance(source, StatusFallback):
                raise
            return _Diagnosis((), notes=(describe_unlisted(error),))  # The controller's rows are still worth showing.

        findings = await asyncio.to_thread(diagnose, snapshot)
        if isinstance(source, Reached):
            return _Diagnosis(findings)

        self._statuses.remember(snapshot)
        top = list_rows(snapshot, TopQuery(states=True), source)
        states = {key: replace(state, trend=self._statuses.get_trend(key)) for key, state in top.states.items()}
        scope = f"namespace {self.namespace}" if self.namespace else "all namespaces"
        return _Diagnosis(
            findings, replace(top, states=states, instances=(InstanceStatus("Showing", scope, top.notes),))
        )

    def _get_index(self, top: TopResponse, diagnosis: _Diagnosis | None) -> HpaIndex:
        if self._indexed is not None:
            indexed_top, indexed_diagnosis, index = self._indexed
            if indexed_top is top and indexed_diagnosis is diagnosis:
                return index
        index = HpaIndex(top, diagnosis.findings if diagnosis else ())
        self._indexed = top, diagnosis, index
        return index


@contextmanager
def _map_errors() -> Iterator[None]:
    try:
        yield
    except (ApiError, CommandError, ConfigurationError) as error:
        if isinstance(error, ResponseError) and error.status == HTTPStatus.NOT_FOUND:
            raise HpaNotFoundError(str(error)) from error
        raise UnavailableError(str(error)) from error
