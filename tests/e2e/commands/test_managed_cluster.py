"""The commands on a cluster in which the built-in controller scales, and hpa-controller only serves metrics."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, NamedTuple

import pytest
import pytest_asyncio

from tests.conformance.side_by_side.runner import BUILTIN, start_cluster
from tests.e2e.commands.command_matrix import create_user, list_managed_flags
from tests.e2e.prometheus.exporter import Exporter
from tests.e2e.prometheus.programs import Prometheus
from tests.support.cli import run_cli
from tests.support.cluster import autoscalers
from tests.support.cluster.aggregation import (
    METRICS_VERSIONS,
    prepare_served_api,
    register_metrics_apis,
    unregister_metrics_apis,
)
from tests.support.cluster.api_client import ApiError
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.kubelet import on_node
from tests.support.cluster.metrics_server import MetricsServer
from tests.support.cluster.metrics_values import Series
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload_kinds import DEPLOYMENT


class Team(NamedTuple):
    """A namespace of the cluster, with the flags of an administrator and of a developer."""

    plane: ControlPlane
    server: MetricsServer
    namespace: str
    administrator: tuple[str, ...]
    developer: tuple[str, ...]

    async def deploy(self, name: str, replicas: int, metric: Mapping[str, Any], **metadata: Any) -> None:
        await self.plane.admin.create(DEPLOYMENT.path(self.namespace), on_node(DEPLOYMENT.manifest(name, replicas), {}))
        hpa = autoscalers.manifest(name, autoscalers.reference(DEPLOYMENT, name), [metric])
        hpa["metadata"] |= metadata
        await self.plane.admin.create(autoscalers.path(self.namespace), hpa)


class Installation(NamedTuple):
    plane: ControlPlane
    server: MetricsServer
    exporter: Exporter
    address: str
    port: int


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def installation(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Installation]:
    directory = tmp_path_factory.mktemp("managed")
    async with (
        start_cluster(directory, "clusterrole-aggregation-controller", BUILTIN) as (plane, server),
        Exporter.serving() as exporter,
        Prometheus.start(directory, plane.files.logs / "prometheus.log", exporter.configuration()) as prometheus,
    ):
        served = prepare_served_api(plane.files)
        flags = list_managed_flags(served, prometheus.url)
        kubeconfig = plane.kubeconfig_for("managed", ["system:masters"])
        async with ControllerProcess.start(plane, "managed", *flags, kubeconfig=kubeconfig) as controller:
            yield Installation(plane, server, exporter, controller.address("/top"), served.port)


@pytest_asyncio.fixture(loop_scope="session")
async def team(installation: Installation) -> Team:
    """Start with another server behind the metrics APIs, as before a migration."""
    plane = installation.plane
    await register_metrics_apis(plane.admin, installation.server.port, plane.files.authority)
    namespace = await create_namespace(plane.admin, "shop")
    administrator = (
        f"--kubeconfig={plane.admin_kubeconfig}",
        f"--namespace={namespace}",
        f"--introspection-address={installation.address}",
    )
    developer = (f"--kubeconfig={await create_user(plane, namespace, 'edit')}",)
    return Team(plane, installation.server, namespace, administrator, developer)


async def expect(flags: Sequence[str], command: str, text: str, code: int = 0) -> str:
    """Repeat a command until it prints a text and exits with a code. Return its output as one line."""

    async def run() -> str:
        result = await asyncio.to_thread(run_cli, *command.split(), *flags)
        output = " ".join((result.output + result.errors).split())
        assert (text in output, result.code) == (True, code), output
        return output

    return await wait_until(run, f"{command} to print {text}", timeout_s=40, ignoring=(AssertionError,))


def annotate(name: str, query: str) -> dict[str, str]:
    return {"hpa-controller.io/queries": f"{name}: {query}"}


async def test_only_the_migration_check_shows_the_shadow_decision(team: Team, installation: Installation) -> None:
    installation.exporter.lines = [f'depth{{namespace="{team.namespace}"}} 20']
    team.server.values.set_external(team.namespace, "depth", Series("20"))
    depth = autoscalers.external("depth", averageValue="10")
    await team.deploy("web", 2, depth, annotations=annotate("depth", "sum(depth)"))
    await team.deploy("broken", 1, autoscalers.external("absent", averageValue="10"))
    await expect(team.administrator, "shadow", "also removes metrics.k8s.io, which is not served here", 1)
    await unregister_metrics_apis(team.plane.admin, METRICS_VERSIONS[:1])
    await expect(team.administrator, "shadow", f"both controllers, so it was not compared: {team.namespace}/broken")

    await team.deploy("worker", 2, depth)
    await expect(team.administrator, "shadow", "/worker: depth still comes from ", 1)

    await team.deploy(
        "stuck", 1, autoscalers.external("own", averageValue="1"), annotations=annotate("own", "sum(depth)")
    )
    await expect(team.administrator, "shadow stuck", "the other controller cannot read a metric", 1)
    for flags in (team.administrator, team.developer):
        await expect(flags, "explain stuck", "Kept 1 replica: external own has no value")
        assert not {"→", "*"} & set(await expect(flags, "top stuck", "failed"))
        assert "shadow=false" not in await expect(flags, "doctor stuck", "only hpa-controller runs the query", 1)


async def test_history_has_each_rescale_once_and_doctor_shows_a_reset(team: Team) -> None:
    team.server.values.set_external(team.namespace, "depth", Series("40"))
    await team.deploy("web", 2, autoscalers.external("depth", averageValue="10"))
    await expect(team.developer, "explain web", "Kept 4 replicas")
    for flags in (team.administrator, team.developer):
        assert (await expect(flags, "explain web --since=10m --rescales", "→ 4")).count("→") == 1

    upgrade = {
        "metadata": {"annotations": {"meta.helm.sh/release-name": "web"}},
        "spec": {"replicas": 2, "template": {"metadata": {"annotations": {"tag": "2"}}}},
    }
    path = DEPLOYMENT.path(team.namespace, "web")
    await team.plane.admin.patch(f"{path}?fieldManager=helm", upgrade)

    async def is_restored() -> bool:
        return bool((await team.plane.admin.get(path))["spec"]["replicas"] == 4)

    await wait_until(is_restored, "the HPA to restore the count")
    for flags in (team.administrator, team.developer):
        await expect(flags, "doctor web", "took a ReplicaSet from 4 to 2")


async def test_developer_sees_the_empty_query(team: Team, installation: Installation) -> None:
    await register_metrics_apis(team.plane.admin, installation.port, team.plane.files.authority, METRICS_VERSIONS[1:])
    installation.exporter.lines = [f'sessions{{namespace="{team.namespace}",code="200"}} 1']
    annotations = annotate("sessions", 'sum by (pod) (sessions{code="2xx"})')
    await team.deploy("web", 1, autoscalers.pods("sessions", averageValue="10"), annotations=annotations)
    assert "doctor" not in await expect(team.developer, "explain web", "the query returned no data")
    output = await expect(team.developer, "doctor web", f'code="2xx",namespace="{team.namespace}"', 1)
    assert "services/proxy" not in output
    assert "the query returned no data" in await team.plane.kubectl("describe", "hpa", f"-n={team.namespace}")
    await expect(team.administrator, "explain web", 'code="2xx"')
    assert "--metric" not in await expect(team.administrator, "doctor", 'the label code has "200"', 1)


async def test_wrong_prometheus_url_has_the_same_fix_in_both_commands(team: Team) -> None:
    plane = team.plane
    served = prepare_served_api(plane.files)
    flags = list_managed_flags(served, "http://127.0.0.1:1")
    kubeconfig = plane.kubeconfig_for("wrong-url", ["system:masters"])
    async with ControllerProcess.start(plane, "wrong-url", *flags, kubeconfig=kubeconfig) as controller:
        await register_metrics_apis(plane.admin, served.port, plane.files.authority, METRICS_VERSIONS[1:])
        metric = autoscalers.external("depth", averageValue="10")
        await team.deploy("web", 1, metric, annotations=annotate("depth", "sum(depth)"))
        await expect(team.developer, "top web", "failed")  # The built-in controller has written the status.
        administrator = (*team.administrator, f"--introspection-address={controller.address('/top')}")
        for command, code in (("explain web", 0), ("doctor web", 1)):
            output = await expect(administrator, command, "prometheus-unavailable", code)
            assert "prometheus.url" in output
            assert "scaling-inactive" not in output


async def test_unreachable_api_is_the_cause_for_every_user(team: Team, installation: Installation) -> None:
    path = "/apis/apiregistration.k8s.io/v1/apiservices/v1beta1.external.metrics.k8s.io"
    await team.plane.admin.patch(path, {"spec": {"service": {"port": 1}}})
    installation.exporter.lines = [f'depth{{namespace="{team.namespace}"}} 90']
    metric = autoscalers.external("depth", averageValue="10")
    await team.deploy("web", 2, metric, annotations=annotate("depth", "sum(depth)"))
    await expect(team.administrator, "shadow web", "the other controller cannot read a metric", 1)
    for flags in (team.administrator, team.developer):
        assert "Kept 2 replicas: " in await expect(flags, "explain web -o=json", "api-unavailable")
        output = await expect(flags, "doctor", "api-unavailable", 1)
        assert "v1beta1.external.metrics.k8s.io" in output
        assert "1 problem" in output
        assert "waiting" not in output


async def test_scaled_object_is_checked_with_and_without_its_hpa(team: Team) -> None:
    admin = team.plane.admin
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {"group": "keda.sh", "scope": "Namespaced", "names": {"plural": "scaledobjects", "kind": "ScaledObject"}}
    versions = [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}]
    definition = {"metadata": {"name": "scaledobjects.keda.sh"}, "spec": spec | {"versions": versions}}
    await admin.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    failing = {"status": {"conditions": [{"type": "Ready", "status": "False", "message": "no such Secret"}]}}
    scaled = {
        "apiVersion": "keda.sh/v1alpha1",
        "kind": "ScaledObject",
        "metadata": {"name": "jobs"},
        "spec": {"scaleTargetRef": {"name": "web"}},
        **failing,
    }
    path = f"/apis/keda.sh/v1alpha1/namespaces/{team.namespace}/scaledobjects"
    created = await wait_until(lambda: admin.create(path, scaled), "the CRD", ignoring=(ApiError,))
    without_address = team.administrator[:-1]
    for command in ("doctor", "doctor scaledobject/jobs", "doctor deploy/web", "explain deploy/web", "explain jobs"):
        assert "ScaledObject jobs" in await expect(without_address, command, "no such Secret", 1)
    await expect(without_address, "explain jobs", "No decision: KEDA has created no HPA. problem: ", 1)
    await expect(team.developer, "doctor", "not checked: cannot list scaledobjects")

    labels = {"scaledobject.keda.sh/name": "jobs"}
    metric = autoscalers.external("s0-redis", averageValue="10")
    metric["external"]["metric"]["selector"] = {"matchLabels": labels}
    await team.deploy("web", 0, metric, labels=labels)
    await expect(team.administrator, "explain web", "KEDA holds the target at zero")
    await expect(team.administrator, "explain web -o=json", "no such Secret")
    idle = [{"type": "Ready", "status": "True"}, {"type": "Active", "status": "False"}]
    await admin.patch(f"{path}/jobs", {"status": {"conditions": idle}})
    await expect(team.administrator, "doctor", "no problem found")
    await expect(team.administrator, "top", " keda ")
    event = {
        "metadata": {"name": "failed"},
        "involvedObject": {"kind": "ScaledObject", "namespace": team.namespace, "name": "jobs"},
        "type": "Warning",
        "reason": "KEDAScalerFailed",
        "message": "connection refused",
        "lastTimestamp": created["metadata"]["creationTimestamp"],
    }
    await admin.create(f"/api/v1/namespaces/{team.namespace}/events", event)
    for flags in (team.administrator, team.developer):
        await expect(flags, "doctor", "connection refused")
        assert "scale the target" not in await expect(flags, "explain scaledobject/jobs", "connection refused")
