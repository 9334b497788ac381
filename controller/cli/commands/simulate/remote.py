"""Read an HPA and its pods from the cluster, and its past load from Prometheus. Nothing is written."""

import argparse
import asyncio
import re
import statistics
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from controller.api.annotations import ANNOTATION, Queries, read_queries
from controller.api.codec.errors import DecodeError
from controller.api.codec.pods import decode_pod
from controller.api.codec.watched import decode_watched_autoscaler
from controller.api.observed import Scale
from controller.api.spec import Autoscaler, MetricSpec
from controller.cli.commands.simulate.options import SINCE_DEFAULT_NS, Subject
from controller.cli.connection_flags import build_location, resolve_hpa
from controller.cli.prometheus_flags import find_prometheus
from controller.cli.variants import HpaManifest
from controller.kube.discovery import Discovery, NoMatch
from controller.kube.errors import AuthError, NotFound
from controller.kube.flowcontrol import RequestClass
from controller.kube.list_watch import Collection, list_objects
from controller.kube.rest.client import RestClient
from controller.kube.rest.request import path_of
from controller.kube.scale import ScaleClient
from controller.metrics.client import NamedQuery
from controller.metrics.options import ServerSettings
from controller.metrics.prometheus.history import STEP_S, LoadHistory, build_container_query, build_replicas_query
from controller.metrics.prometheus.promql.literals import PromqlError
from controller.metrics.prometheus.promql.queries import parse_query
from controller.metrics.prometheus.responses import PrometheusError
from controller.metrics.prometheus.rules import AdapterRules, parse_rules, read_rules
from controller.metrics.prometheus.scope import UNRESTRICTED, ScopedQuery
from controller.metrics.prometheus.server import PrometheusServer
from controller.tools.client.client import connect_cluster
from controller.tools.client.location import read_installed_rules
from controller.tools.client.rules import open_catalog, render_rule
from controller.tools.errors import UnreachableError, UsageError
from controller.tools.manifest.load import parse_documents
from controller.tools.simulation.curve import Samples
from controller.tools.simulation.model import SUSTAINED_QUANTILE
from controller.util.clock import SystemClock
from controller.util.timestamps import NANOSECONDS

_TOLERANCE_MINOR: Final = 35
"""The first Kubernetes release that enables HPAConfigurableTolerance by default."""


_SERIES_AGE_MAX_S: Final = 3600.0
_START_UP_MAX_NS: Final = 1800 * NANOSECONDS
"""A pod that became ready later than this has probably restarted or failed a probe."""


async def read_subject(args: argparse.Namespace) -> Subject:
    """Get the named HPA, its scale target and its pods, or raise `UsageError` or `UnreachableError`."""
    async with connect_cluster(build_location(args)) as (connection, client):
        namespace, name = resolve_hpa(args, connection.config.namespace)
        try:
            path = path_of("apis", "autoscaling", "v2", "namespaces", namespace, "horizontalpodautoscalers", name)
            hpa = await client.get(path, RequestClass.DISCOVERY)
            target = decode_watched_autoscaler(hpa)[0].spec.target
            group = target.api_version.rpartition("/")[0]
            discovery = Discovery(client, asyncio.get_running_loop().time)
            resource, *_ = await discovery.resources(group, target.kind)
            prefix = ("apis", group) if group else ("api",)
            path = path_of(*prefix, resource.version, "namespaces", namespace, resource.plural, target.name)
            workload = await client.get(path, RequestClass.DISCOVERY)
        except (NotFound, NoMatch, DecodeError) as error:
            raise UsageError(f"{namespace}/{name}: {error}") from error
        scale = await ScaleClient(client, discovery).get(namespace, target)
        pods = await _read_pods(client, namespace, scale.selector if isinstance(scale, Scale) else "")
        minor = re.search(rb'"gitVersion":\s*"v1\.(\d+)', await client.get("/version", RequestClass.DISCOVERY))
    key = f"{namespace}/{name}"
    is_old = minor is not None and int(minor[1]) < _TOLERANCE_MINOR
    manifest = HpaManifest(key, loaded=parse_documents(key, hpa + workload))
    return Subject(key, manifest, ("HPAConfigurableTolerance=false",) if is_old else (), *pods)


async def _read_pods(client: RestClient, namespace: str, selector: str) -> tuple[dict[str, Any] | None, int | None]:
    """Return the spec of the newest ready pod and the median start-up time. Both are None if there is no such pod."""
    ready = []
    # Without the pods, the output says which assumptions are guesses.
    with suppress(AuthError, DecodeError):
        if selector:
            async for body in list_objects(client, Collection("pods", namespace), label_selector=selector):
                pod = decode_pod(body)[1]
                if pod.ready and pod.ready.status == "True" and pod.started_ns and not pod.deleted:
                    ready.append((pod.started_ns, pod.ready.since_ns - pod.started_ns, body))
    start_ups_ns = [length_ns for _, length_ns, _ in ready if 0 <= length_ns <= _START_UP_MAX_NS]
    return (
        msgspec.json.decode(max(ready)[2]).get("spec") if ready else None,
        statistics.median_high(start_ups_ns) if start_ups_ns else None,
    )


class _HistoryReader:
    """Runs range queries over the period of `--since`, with the labels of `--prometheus-label`."""

    def __init__(self, args: argparse.Namespace, settings: ServerSettings) -> None:
        self._args = args
        self._settings = settings
        self._end_s = SystemClock().now().wall_ns // NANOSECONDS // STEP_S * STEP_S
        self._start_s = self._end_s - (args.since or SINCE_DEFAULT_NS) // NANOSECONDS
        self.history = LoadHistory(PrometheusServer(settings), self._render_rule)

    async def read(self, query: ScopedQuery) -> tuple[Samples, str]:
        """Return the samples and the query as it was sent. Raises `PrometheusError` or `PromqlError`."""
        if labels := tuple(self._args.prometheus_label):
            query = replace(query, text=parse_query(query.text, labels).text)
        totals = await self.history.read(query, self._start_s, self._end_s)
        # Keep the requested range, so that missing samples at either end are reported.
        times_ns = [(time_s - self._start_s) * NANOSECONDS for time_s in totals]
        return Samples(times_ns, list(totals.values()), STEP_S * NANOSECONDS, self._start_s * NANOSECONDS), query.text

    async def read_optional(self, query: ScopedQuery) -> Samples | None:
        """Return the samples, or None if Prometheus does not have the series."""
        try:
            return (await self.read(query))[0]
        except PrometheusError as error:
            if error.cause != "empty":
                raise
            return None

    async def _render_rule(self, query: NamedQuery, pod_pattern: str) -> ScopedQuery | None:
        if (rules := await self._load_rules()) is None:
            return None
        async with open_catalog(rules, self._settings, _SERIES_AGE_MAX_S, build_location(self._args)) as (catalog, _):
            return await render_rule(catalog, query, pod_pattern)

    async def _load_rules(self) -> AdapterRules | None:
        if self._args.prometheus_rules:
            return read_rules(self._args.prometheus_rules)
        if self._args.filename:
            return None
        location = build_location(self._args)
        async with connect_cluster(location) as (_, client):
            try:
                installed = await read_installed_rules(client, location)
            except (AuthError, NotFound) as error:
                raise PrometheusError(f"cannot read the installed controller's rules: {error}", "undefined") from error
        return None if installed is None else parse_rules(*installed)


async def read_history(
    args: argparse.Namespace,
    subject: Subject,
    autoscaler: Autoscaler,
    metrics: Mapping[str, MetricSpec],
    queries: Mapping[str, str],
    containers: Sequence[str],
) -> tuple[dict[str, tuple[Samples, str]], Samples | None, dict[str, float]]:
    """Read the past of an HPA's target, or raise `UsageError` or `UnreachableError`.

    Returns:
        The history and the query of each metric, the replica history if there is one, and the highest sustained CPU
        usage per pod of each of several `containers`, unless one of them has no history.
    """
    async with find_prometheus(args) as (settings, _):
        reader = _HistoryReader(args, settings)
        text = subject.manifest.annotations(subject.key).get(ANNOTATION)
        annotation = Queries() if text is None else read_queries(text)
        found = {}
        peaks = {}
        try:
            for key, metric in metrics.items():
                if text := queries.get(key):
                    query = ScopedQuery(text, UNRESTRICTED)
                else:
                    query = await reader.history.build_query(autoscaler, metric, annotation)
                found[key] = await reader.read(query)
            for name in containers if len(containers) > 1 else ():
                if usage := await reader.read_optional(build_container_query(autoscaler, name)):
                    peaks[name] = sorted(usage.values)[int(SUSTAINED_QUANTILE * len(usage.values))]
            replicas = await reader.read_optional(build_replicas_query(autoscaler))
        except PromqlError as error:
            raise UsageError(f"cannot add --prometheus-label to the query for {key}: {error}") from error
        except PrometheusError as error:
            if error.is_query_error or error.cause in ("query", "undefined"):
                rules = "--prometheus-rules FILE or " if error.cause == "undefined" else ""
                raise UsageError(f"{error}; use {rules}--query {key}=PROMQL for the total load") from error
            raise UnreachableError(str(error)) from error
        finally:
            await reader.history.close()
        return found, replicas, peaks if len(peaks) == len(containers) else {}
