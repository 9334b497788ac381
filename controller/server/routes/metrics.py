"""`/metrics` in the Prometheus text format."""

import asyncio
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from aiohttp import web
from aiohttp.typedefs import Handler
from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, generate_latest
from prometheus_client.core import Metric
from prometheus_client.samples import Sample

from controller.server.listener import WRITE_TIMEOUT_S, write_deadline
from controller.telemetry.monitor import CallbackCollector

SAMPLES_PER_ITERATION: Final = 50


def build_metrics_route(registry: CollectorRegistry, *, write_timeout_s: float = WRITE_TIMEOUT_S) -> Handler:
    """Build the handler. It streams small batches, so that rendering many series does not block the event loop."""

    async def handle_metrics(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": CONTENT_TYPE_LATEST})
        await response.prepare(request)
        for batch in render_batches(registry.collect()):
            async with write_deadline(request, write_timeout_s):
                await response.write(batch)
            await asyncio.sleep(0)
        return response

    return handle_metrics


def render_batches(families: Iterable[Metric]) -> Iterator[bytes]:
    """Render metric families in batches of at most `SAMPLES_PER_ITERATION` samples."""
    for family in families:
        samples = iter(family.samples)
        first = True
        while (batch := list(islice(samples, SAMPLES_PER_ITERATION))) or first:
            text = _render_samples(family, batch)
            # Only a family's first batch keeps the HELP and TYPE lines.
            yield text if first else text.split(b"\n", 2)[2]
            first = False


def _render_samples(family: Metric, samples: list[Sample]) -> bytes:
    subset = Metric(family.name, family.documentation, family.type, family.unit)
    subset.samples = samples
    return generate_latest(CallbackCollector(lambda: [subset]))
