"""An example metrics plug-in: the External metric `orders` is the line count of DIR/NAMESPACE/orders.spool.

Install this package next to hpa-controller, then run:

    hpa-controller run --metrics-source external=queue-length --metrics-source-option queue-length.directory=DIR
"""

import asyncio
from collections.abc import Mapping
from pathlib import Path

from controller.metrics import ExternalQuery, ExternalReading, MetricNotFound, MetricQuery, MetricResult, ReadFailure


class QueueLengthClient:
    """A `MetricsClient` that counts the lines of spool files."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    async def read(self, query: MetricQuery) -> MetricResult:
        """Return the queue's length in milli-units."""
        if not isinstance(query, ExternalQuery):
            return MetricNotFound("queue-length serves only External metrics")
        path = self._directory / query.namespace / f"{query.metric.name}.spool"
        try:
            lines = await asyncio.to_thread(_count_lines, path)
        except FileNotFoundError:
            return MetricNotFound(f"queue {query.metric.name} not found in namespace {query.namespace}")
        except OSError as error:
            return ReadFailure(f"cannot read the queue: {error}")
        return ExternalReading((lines * 1000,))

    async def close(self) -> None:
        """Do nothing: no file stays open between reads."""


def create_client(options: Mapping[str, str]) -> QueueLengthClient:
    """Create the client. An exception here stops the controller at startup."""
    if set(options) != {"directory"}:
        raise ValueError(f"expected only the option directory, got: {', '.join(options) or 'none'}")
    return QueueLengthClient(Path(options["directory"]))


def _count_lines(path: Path) -> int:
    with path.open("rb") as file:
        return sum(1 for _ in file)
