"""Read a workload for the resolver, and open a resolver for a cluster."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final

import msgspec

from controller.api.codec.errors import DecodeError
from controller.api.codec.watched import decode_watched_pod
from controller.api.observed import Scale
from controller.api.spec import Reference
from controller.kube.discovery import Discovery, NoMatch, get_groups
from controller.kube.errors import ApiError, AuthError, NotFound
from controller.kube.list_watch import Collection, list_objects
from controller.kube.scale import ScaleClient
from controller.metrics.options import ServerSettings, SourceSettings
from controller.metrics.prometheus.server import PrometheusServer
from controller.tools.client.prometheus import ClusterAccess, open_prometheus
from controller.tools.diagnosis.reports import get_field
from controller.tools.diagnosis.snapshot import parse_selector
from controller.tools.errors import CommandError, UsageError
from controller.tools.resolver.model import Workload
from controller.tools.resolver.resolver import Resolver

_SHORT_NAMES: Final = {"deploy": "deployments", "sts": "statefulsets", "rs": "replicasets", "ro": "rollouts"}


async def find_target(cluster: ClusterAccess, resource: str, name: str) -> Reference:
    """Resolve kubectl's `deployment`, `sts` or `rollouts.argoproj.io`. Raise UsageError if there is no such type."""
    discovery = Discovery(cluster.client, asyncio.get_running_loop().time)
    kind, _, wanted = resource.lower().partition(".")
    plural = _SHORT_NAMES.get(kind) or (kind if kind.endswith("s") else f"{kind}s")
    for group in [wanted] if wanted else ["apps", "", *(item.name for item in await get_groups(cluster.client))]:
        with suppress(NoMatch, ApiError):
            kind, found = await discovery.find_kind(group, plural)
            return Reference(kind, name, f"{found.group}/{found.version}".removeprefix("/"))
    raise UsageError(f"unknown resource type {resource!r}; expected TYPE/NAME, such as deployment/web")


async def read_workload(cluster: ClusterAccess, namespace: str, target: Reference) -> Workload:
    """Read a target's scale, pods and Services. Raise CommandError if it cannot be scaled, or ApiError."""
    client = cluster.client
    scale = await ScaleClient(client, Discovery(client, asyncio.get_running_loop().time)).get(namespace, target)
    if not isinstance(scale, Scale):
        raise CommandError(f"cannot read {target.kind} {namespace}/{target.name}: {scale.message}")
    if (selector := parse_selector(scale)) is None or not selector.requirements:
        raise CommandError(f"the scale of {target.kind} {namespace}/{target.name} has no valid pod selector")
    pods = []
    addresses = dict[str, str]()
    services = []
    async for body in list_objects(client, Collection("pods", namespace), label_selector=scale.selector):
        with suppress(DecodeError):
            pods.append(pod := decode_watched_pod(body)[0].pod)
            raw = msgspec.json.decode(body)
            ips = [get_field(raw, "status.podIP", str), *(item["ip"] for item in get_field(raw, "status.podIPs", list))]
            addresses |= {ip: pod.name for ip in ips if ip and pod.phase == "Running"}
    with suppress(AuthError, NotFound):
        for service in get_field(await cluster.get("api", "v1", "namespaces", namespace, "services"), "items", list):
            wanted = get_field(service, "spec.selector", dict).items()
            if wanted and any(wanted <= dict(pod.labels).items() for pod in pods):
                services.append(get_field(service, "metadata.name", str))
    return Workload(namespace, target, scale, tuple(sorted(pods, key=lambda pod: pod.name)), addresses, tuple(services))


@asynccontextmanager
async def open_resolver(
    cluster: ClusterAccess,
    given: ServerSettings | None,
    report: Callable[[str], object],
    *,
    has_annotations: bool = True,
) -> AsyncIterator[Resolver]:
    """Open a resolver with the installation's policy. The arguments and errors are those of `open_prometheus`.

    `has_annotations` applies while the installation is unknown or has no Prometheus yet.
    """
    async with open_prometheus(cluster, given, report) as connection:
        settings = SourceSettings(prometheus=connection, query_annotations=has_annotations)
        sources = cluster.sources
        if sources is not None and sources.prometheus_url:
            policy = {"query_annotations": sources.query_annotations, "query_policy": sources.query_policy}
            settings = msgspec.structs.replace(settings, **policy)
        server = PrometheusServer(connection)
        try:
            yield Resolver(settings, server, cluster.client)
        finally:
            await server.close()
