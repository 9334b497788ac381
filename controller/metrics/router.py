"""Route each query to the metrics clients of its family."""

from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from controller.api.observed import ReadFailure, Reading
from controller.metrics.ages import Ages
from controller.metrics.client import ExternalQuery, MetricNotFound, MetricQuery, MetricsClient, ResourceQuery
from controller.metrics.options import API, Family
from controller.metrics.prometheus.annotated import AnnotatedMetrics
from controller.metrics.throttled_log import UNREADABLE, ThrottledLogger

ANNOTATED: Final = "annotation"
"""The source name reported for PromQL from HPA annotations."""
_FAMILIES: Final[dict[type, Family]] = {ResourceQuery: "resource", ExternalQuery: "external"}
Chain = Sequence[tuple[str, MetricsClient]]
"""Named clients in fallback order."""


class MetricsRouter:
    """Reads each metric from the first client of its family that provides it."""

    def __init__(
        self,
        chains: Mapping[Family, Chain],
        *,
        complaints: ThrottledLogger,
        ages: Ages,
        annotated: AnnotatedMetrics | None = None,
    ) -> None:
        """Create a router. Queries with PromQL go to `annotated`, and fail if it is None."""
        self._ages = ages
        self._annotated = annotated
        self._chains = chains
        self._complaints = complaints

    async def read(self, question: MetricQuery) -> Reading:
        """Read a metric. Only `MetricNotFound` falls back to the next client; a failure does not."""
        family = _FAMILIES.get(type(question), "custom")
        chain = self._chains[family]
        if not isinstance(question, ResourceQuery) and question.query is not None:
            if self._annotated is None:
                return ReadFailure("query annotations are disabled; set --allow-query-annotations")
            return self._told(family, ANNOTATED, question.namespace, await self._annotated.read(question))
        unknown: list[str] = []
        for name, source in chain:
            answer = await source.read(question)
            if not isinstance(answer, MetricNotFound):
                return self._told(family, name, question.namespace, answer)
            unknown.append(answer.message if len(chain) == 1 else f"{name}: {answer.message}")
        text = "; ".join(unknown)
        names = [name for name, _ in chain]
        asked = ", ".join(names)
        self._complaints.say(UNREADABLE, text, text, place=asked, namespace=question.namespace)
        return ReadFailure(text, "" if API in names else asked)

    async def close(self) -> None:
        """Close each client once, even if it serves several families."""
        for source in {id(source): source for chain in self._chains.values() for _, source in chain}.values():
            await source.close()
        if self._annotated is not None:
            await self._annotated.close()

    def _told(self, family: Family, source: str, namespace: str, reading: Reading) -> Reading:
        """Set the reading's origin and drop old samples."""
        if source != API:
            reading = msgspec.structs.replace(reading, origin=source)
        checked = self._ages.checked(family, source, reading)
        if isinstance(checked, ReadFailure) and checked is not reading:
            cause = f"age {family} {source}"
            self._complaints.say(UNREADABLE, checked.message, cause, place=source, namespace=namespace)
        return checked
