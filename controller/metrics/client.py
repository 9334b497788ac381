"""Questions about metrics (§18), and who answers them."""

from typing import Protocol

import msgspec

from controller.api.observed import Reading
from controller.api.selectors import Selector
from controller.api.spec import MetricIdentifier, Reference


class ResourceQuery(msgspec.Struct, frozen=True, gc=False):
    """Usage of the pods that the selector matches, by container."""

    namespace: str
    selector: Selector


class PodsQuery(msgspec.Struct, frozen=True, gc=False):
    """A custom metric of each pod that the selector matches; `metric.selector` selects its series.

    `query` is the PromQL that the HPA itself names for the metric; None where it names none.
    """

    namespace: str
    metric: MetricIdentifier
    selector: Selector
    query: str | None = None


class ObjectQuery(msgspec.Struct, frozen=True, gc=False):
    """A custom metric of one object; `query` as in PodsQuery."""

    namespace: str
    metric: MetricIdentifier
    described: Reference
    query: str | None = None


class ExternalQuery(msgspec.Struct, frozen=True, gc=False):
    """An external metric; `query` as in PodsQuery."""

    namespace: str
    metric: MetricIdentifier
    query: str | None = None


MetricQuery = ResourceQuery | PodsQuery | ObjectQuery | ExternalQuery


class Metrics(Protocol):
    """Where samples come from."""

    async def read(self, question: MetricQuery) -> Reading:
        """The answer; failing to get one is a ReadFailure, not an exception."""
        ...


class MetricNotFound(msgspec.Struct, frozen=True):
    """The source has no such metric, for nobody: the next source may be asked. The message is for people.

    Not the answer for a metric that has no samples at the moment, nor for one that cannot be read.
    """

    message: str


Answer = Reading | MetricNotFound


class MetricsClient(Protocol):
    """Where samples come from. One source may serve several families of metrics."""

    async def read(self, question: MetricQuery) -> Answer:
        """The answer; failing to get one is a ReadFailure, not an exception."""
        ...

    async def close(self) -> None:
        """End what is under way and free connections; nothing is read any more."""
        ...
