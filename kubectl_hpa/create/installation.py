"""Check whether the active controller could read a metric, and say what an administrator must change."""

from collections.abc import Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.kube.errors import ApiError, NotFound
from controller.metrics.options import TRUSTING_POLICY, SourceSettings
from controller.metrics.prometheus.promql.queries import WAYS_OUT
from controller.recorder.routes.sources import Sources
from controller.recorder.rows import TOP_PATH, TopResponse
from kubectl_hpa.client.client import connect_controller
from kubectl_hpa.client.options import ControllerLocation
from kubectl_hpa.client.prometheus import ClusterAccess
from kubectl_hpa.client.request import get_json
from kubectl_hpa.create.definition import DerivedMetric
from kubectl_hpa.diagnosis.ecosystem import find_tool
from kubectl_hpa.diagnosis.remedies import CHOOSE_ONE_CONTROLLER
from kubectl_hpa.diagnosis.reports import get_field
from kubectl_hpa.text.errors import ResponseError, UnreachableError

_API_SERVICE: Final = "v1beta2.custom.metrics.k8s.io"


class InstallationCheck(msgspec.Struct, frozen=True):
    """Whether an HPA could read a metric.

    Attributes:
        obstacle: The reason that it could not, or "".
        needs_values: Whether an administrator must add the metric's queries to the chart's values.
        has_other_values: Whether those values have other queries for the namespace, which other answers may give.
        warning: What could not be confirmed, or "".
    """

    obstacle: str = ""
    needs_values: bool = False
    has_other_values: bool = False
    warning: str = ""


def assume_trust(cluster: ClusterAccess, settings: SourceSettings) -> SourceSettings:
    """Return the settings for the user's own queries. They reject none if the user may not read the installation."""
    return replace(settings, query_policy=TRUSTING_POLICY) if cluster.is_forbidden else settings


async def check_installation(
    cluster: ClusterAccess, location: ControllerLocation, namespace: str, metric: DerivedMetric
) -> InstallationCheck:
    """Check the installation for a metric of an HPA in `namespace`."""
    sources = cluster.sources
    if sources is None:
        return _check_without_installation(cluster, metric)

    is_other_active = sources.is_shadow or await _is_other_controller_active(cluster, location)
    if is_other_active and (api_problem := await _find_api_problem(cluster, sources)):
        return InstallationCheck(api_problem)
    configured = sources.queries.get(namespace, {})
    if metric.value_reason and not metric.queries.items() <= configured.items():
        fix = WAYS_OUT if sources.query_annotations else "an administrator must add the query to the chart's values"
        return InstallationCheck(
            f"{fix}; then run this command again", needs_values=True, has_other_values=bool(configured)
        )

    if metric.value_reason:
        sources = replace(sources, query_annotations=True, serves_annotations=True)
    return InstallationCheck(". Also, ".join(_list_obstacles(sources, is_other_active=is_other_active)))


def _list_obstacles(sources: Sources, *, is_other_active: bool) -> Iterator[str]:
    """Yield each reason that the active controller could not read an annotated query, with its fix."""
    if not sources.prometheus_url:
        yield "hpa-controller has no Prometheus; set the chart value prometheus.url"
    elif not sources.query_annotations:
        yield "query annotations are turned off; set the chart value prometheus.queryAnnotations=true"
    if not is_other_active:
        return

    if "custom" in sources.served_families:
        reads_annotations = bool(sources.prometheus_url) and sources.query_annotations
        if reads_annotations and not sources.serves_annotations:
            yield "shards do not serve annotations; set the chart value shards=1"
    elif sources.is_shadow:
        values = "metricsApi.enabled=true and metricsApi.custom=true"
        yield f"the active controller reads only the custom metrics API; set the chart values {values}"
    else:
        yield f"another controller is updating the HPAs, and cannot read the query; {CHOOSE_ONE_CONTROLLER}"


def _check_without_installation(cluster: ClusterAccess, metric: DerivedMetric) -> InstallationCheck:
    if not cluster.is_forbidden:
        return InstallationCheck(
            f"only hpa-controller reads the query; install it with prometheus.url ({cluster.problem})"
        )
    warning = "you may not read the installation, so check the result with `kubectl describe hpa`"
    if metric.needs_trust:
        warning += f"; the controller may refuse the query, and then {WAYS_OUT}"
    return InstallationCheck(warning=warning)


async def _is_other_controller_active(cluster: ClusterAccess, location: ControllerLocation) -> bool:
    """Return whether any HPA shows that another controller manages the HPAs."""
    try:
        async with connect_controller(location, (cluster.connection, cluster.client)) as controller:
            _, response = await get_json(controller, TOP_PATH, TopResponse)
    except (UnreachableError, ResponseError):
        return False
    return any(row.left_to_others == "foreign-writer" for row in response.rows)


async def _find_api_problem(cluster: ClusterAccess, sources: Sources) -> str:
    """Return why the metrics API that the built-in controller needs does not lead to this installation, or ""."""
    api = "the built-in controller reads this metric from custom.metrics.k8s.io"
    is_served = "custom" in sources.served_families
    try:
        found = await cluster.get("apis", "apiregistration.k8s.io", "v1", "apiservices", _API_SERVICE)
    except NotFound:
        if not is_served:
            return ""  # `_list_obstacles` says how to serve it.
        return f"{api}, which is not registered; set the chart value metricsApi.createApiServices=true"
    except ApiError:
        return ""

    name = get_field(found, "spec.service.name", str)
    if name and (not is_served or find_tool(name) is not None):
        owner = f"{get_field(found, 'spec.service.namespace', str)}/{name}"
        return f"{api}, which the Service {owner} provides, and a cluster has only one server for each API"
    for condition in get_field(found, "status.conditions", list):
        if condition.get("type") == "Available" and condition.get("status") == "False":
            return f"{api}, which is unavailable ({condition.get('reason')})"
    return ""
