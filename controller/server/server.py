"""The controller's HTTP server: one listener each for metrics, health probes, introspection and the metrics APIs."""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final

from aiohttp import web
from aiohttp.typedefs import Handler
from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, generate_latest
from prometheus_client.core import Metric
from prometheus_client.samples import Sample

from controller.kube.rest.client import RestClient
from controller.kube.reviews import DelegatingAuthorizer
from controller.metrics.cache import SingleFlightCache
from controller.server.auth import CertificateWatcher, protect_routes, require_authorization
from controller.server.connections import ConnectionPools
from controller.server.listener import Check, HttpListener, build_health_route
from controller.server.metrics_api.server import MetricsApiServer
from controller.telemetry.monitor import CallbackCollector
from controller.util.health import HealthNote

SAMPLES_PER_BATCH: Final = 50
_BYTES_PER_ITERATION: Final = 32 * 1024
RENDERED_BYTES_PER_S: Final = 1024 * 1024
"""Bounds the CPU time for scrapes, which need no credentials by default."""


class Server:
    """The listeners, which are started and stopped together."""

    def __init__(
        self,
        client: RestClient,
        registry: CollectorRegistry,
        *,
        metrics_address: str,
        health_address: str,
        introspection_address: str,
        metrics_cert_dir: str,
        ready: Check,
        reporters: Sequence[Callable[[], Iterable[HealthNote]]],
        introspection: Mapping[str, Handler],
        metrics_api: MetricsApiServer | None = None,
    ) -> None:
        """Build the listeners. `ready` decides `/readyz`, and `introspection` maps paths to handlers.

        Addresses are `host:port`, or `0` to disable a listener. If `metrics_cert_dir` is set, `/metrics` uses TLS and
        requires a bearer token. `reporters` return notes for `/readyz?verbose`, which do not affect readiness.

        Raises:
            BindError: The serving certificate is missing or invalid.
        """
        self.certificates = [CertificateWatcher(metrics_cert_dir)] if metrics_cert_dir else []
        metrics = build_metrics_route(registry)
        tls = None
        if self.certificates:
            reviews = DelegatingAuthorizer(client, asyncio.get_running_loop().time)
            metrics = require_authorization(metrics, reviews.authorize)
            tls = self.certificates[0].get_context
        checks = {"caches": ready}
        if metrics_api is not None:
            registry.register(CallbackCollector(metrics_api.collect_metrics))
            checks["metrics-api"] = metrics_api.authenticator.not_ready_reason
            self.certificates.append(metrics_api.certificate)
        livez = build_health_route({"ping": lambda: None})
        readyz = build_health_route(checks, lambda: [str(note) for report in reporters for note in report()])
        probes = {"/healthz": livez, "/livez": livez, "/readyz": readyz}
        self.metrics = HttpListener(metrics_address, {"/metrics": metrics}, tls, flag="--metrics-bind-address")
        self.health = HttpListener(health_address, probes, flag="--health-probe-bind-address")
        self.introspection = HttpListener(
            introspection_address, protect_routes(introspection), flag="--introspection-bind-address"
        )
        self._metrics_api = metrics_api
        self.metrics_api = None if metrics_api is None else metrics_api.listener
        self._listeners = list(filter(None, (self.metrics, self.health, self.introspection, self.metrics_api)))

    async def start(self) -> None:
        """Start all listeners.

        Raises:
            BindError: An address cannot be bound.
        """
        pools = ConnectionPools()
        for listener in self._listeners:
            await listener.start(pools)

    async def stop(self) -> None:
        """Stop all listeners."""
        await asyncio.gather(*(listener.stop() for listener in self._listeners))
        if self._metrics_api is not None:
            await self._metrics_api.close()

    async def follow_certificate(self) -> None:
        """Reload the serving certificates on changes, until cancelled. Returns immediately without TLS."""
        await asyncio.gather(*(certificate.follow() for certificate in self.certificates))


def build_metrics_route(registry: CollectorRegistry) -> Handler:
    """Build the handler. Concurrent scrapes share one rendering, which yields to the event loop between batches."""
    time_s = asyncio.get_running_loop().time
    next_s = time_s()

    async def render(_: None) -> bytes:
        nonlocal next_s
        await asyncio.sleep(max(0.0, next_s - time_s()))
        body = bytearray()
        yielded_bytes = 0
        for batch in render_batches(registry.collect()):
            body += batch
            if len(body) - yielded_bytes > _BYTES_PER_ITERATION:
                yielded_bytes = await asyncio.sleep(0, len(body))
        next_s = time_s() + len(body) / RENDERED_BYTES_PER_S
        return bytes(body)

    renderings = SingleFlightCache(render, time_s, ttl_s=-1.0)

    async def handle_metrics(_: web.Request) -> web.StreamResponse:
        return web.Response(body=await renderings.get(None), headers={"Content-Type": CONTENT_TYPE_LATEST})

    return handle_metrics


def render_batches(families: Iterable[Metric]) -> Iterator[bytes]:
    """Render metric families in batches of at most `SAMPLES_PER_BATCH` samples."""
    for family in families:
        samples = iter(family.samples)
        first = True
        while (batch := list(islice(samples, SAMPLES_PER_BATCH))) or first:
            text = _render_samples(family, batch)
            # Only a family's first batch keeps the HELP and TYPE lines.
            yield text if first else text.split(b"\n", 2)[2]
            first = False


def _render_samples(family: Metric, samples: list[Sample]) -> bytes:
    subset = Metric(family.name, family.documentation, family.type, family.unit)
    subset.samples = samples
    return generate_latest(CallbackCollector(lambda: [subset]))
