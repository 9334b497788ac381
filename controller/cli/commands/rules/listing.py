"""List the metrics that a rules file yields."""

import asyncio
from typing import Final

import msgspec

from controller.cli.remote.client import connect_cluster
from controller.cli.remote.flags import ControllerLocation
from controller.cli.remote.location import UnreachableError
from controller.kube.errors import ConfigurationError
from controller.metrics.prometheus.catalog import Catalog
from controller.metrics.prometheus.mapper import ResourceMapper, ResourceName, ResourceNames
from controller.metrics.prometheus.rules import Rules
from controller.metrics.prometheus.server import PrometheusServer
from controller.metrics.prometheus.server_settings import ServerSettings
from controller.metrics.throttled_log import ThrottledLogger
from controller.util.clock import SystemClock
from controller.util.timestamps import NANOSECONDS

_COMMON_RESOURCES: Final = (
    *(ResourceName("", f"{name}s", name) for name in ("namespace", "pod", "service", "node", "persistentvolumeclaim")),
    *(ResourceName("apps", f"{name}s", name) for name in ("deployment", "statefulset", "replicaset", "daemonset")),
    ResourceName("batch", "jobs", "job"),
    ResourceName("networking.k8s.io", "ingresses", "ingress"),
)


class ListedMetric(msgspec.Struct, order=True, rename="camel"):
    """A metric, the rule and series that provide it, and the resources that it describes."""

    family: str
    name: str
    rule_line: int
    series: str
    resources: list[str]


class Listing(msgspec.Struct):
    """All metrics, a problem for each rule without metrics, and limitations of the list."""

    metrics: list[ListedMetric]
    problems: list[str]
    notes: list[str]


async def list_metrics(
    rules: Rules, settings: ServerSettings, age_max_s: float, location: ControllerLocation
) -> Listing:
    """Run the controller's metric discovery once, looking back `age_max_s`.

    Raises:
        PrometheusError: Prometheus is unreachable.
    """
    time_s, server, notes = asyncio.get_running_loop().time, PrometheusServer(settings), []

    async def get_names() -> ResourceNames:
        try:
            async with connect_cluster(location) as (_, client):
                return await ResourceMapper(client, time_s).names()
        except (ConfigurationError, UnreachableError) as error:
            notes.append(f"without a cluster, only common built-in resources are recognized: {error}")
            return ResourceNames(list(_COMMON_RESOURCES))

    catalog = Catalog(
        server,
        get_names,
        rules.custom,
        rules.external,
        time_s=time_s,
        wall_s=lambda: SystemClock().now().wall_ns / NANOSECONDS,
        relist_s=age_max_s,
        age_max_s=age_max_s,
        logger=ThrottledLogger(server.name, time_s),
    )
    try:
        await server.query("1")  # Report a connection problem once instead of once per rule.
        discovered = await catalog.get_metrics()
    finally:
        await catalog.close()
        await server.close()
    custom: dict[tuple[str, int, str], list[str]] = {}
    for (resource, name), definition in discovered.custom.items():
        custom.setdefault((name, definition.rule.line, definition.series), []).append(str(resource))
    metrics = [ListedMetric("custom", *key, sorted(resources)) for key, resources in custom.items()]
    metrics += (ListedMetric("external", name, d.rule.line, d.series, []) for name, d in discovered.external.items())
    if rules.usage is not None:
        for name, rule in (("cpu", rules.usage.cpu), ("memory", rules.usage.memory)):
            metrics.append(ListedMetric("resource", name, rule.line, "", ["pods"]))
    problems = [
        f"the rule at line {rule.line} provides no metric: {reason}"
        for rule, reason in catalog.find_unused_rules(discovered)
    ]
    problems += filter(None, (rule.check_external() for rule in rules.external))
    return Listing(sorted(metrics), problems, notes)
