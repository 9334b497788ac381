"""`promote`, `demote` and `freeze` take effect in a running controller."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.cluster import autoscalers, roles
from tests.support.cluster.controller_process import PROGRAM, ControllerProcess
from tests.support.cluster.metrics_values import Series
from tests.support.cluster.roles import LEASE_NAMESPACE
from tests.support.cluster.server_process import ProcessResult, run_process
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import DEPLOYMENT

if TYPE_CHECKING:
    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer

pytestmark = pytest.mark.usefixtures("controller_rbac")

QUEUE = "queue"
WORKER = "worker"
USER = "has-modes"
CONFIG_MAPS = f"/api/v1/namespaces/{LEASE_NAMESPACE}/configmaps"


async def command(plane: ControlPlane, *arguments: str) -> ProcessResult:
    kubeconfig = {"KUBECONFIG": str(plane.admin_kubeconfig)}
    return await run_process(PROGRAM, *arguments, "--modes-configmap=modes", environment=kubeconfig)


async def test_mode_changes_apply_without_restart(
    control_plane: ControlPlane, metrics_server: MetricsServer, namespace: str
) -> None:
    admin = control_plane.admin
    rule = {"apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["modes"], "verbs": ["list", "watch"]}
    await roles.define_cluster_role(admin, "e2e:modes", [rule])
    await roles.bind_role(admin, LEASE_NAMESPACE, "e2e:modes", roles.user(USER))
    metrics_server.values.set_external(namespace, QUEUE, Series("20"))
    await admin.create(DEPLOYMENT.path(namespace), DEPLOYMENT.manifest(WORKER, 2))
    metric = autoscalers.external(QUEUE, averageValue="10")
    manifest = autoscalers.manifest(WORKER, autoscalers.reference(DEPLOYMENT, WORKER), [metric])
    await admin.create(autoscalers.path(namespace), manifest)
    lease_flags = (f"--lease-namespace={LEASE_NAMESPACE}", f"--lease-name={USER}")
    async with (
        WorkloadSimulator(admin, DEPLOYMENT, namespace, WORKER) as workload,
        ControllerProcess.start(control_plane, USER, "--modes-configmap=modes") as controller,
    ):

        async def assert_no_writes(length: int) -> None:
            """Change the load and assert that the controller writes only its Lease and events."""
            await controller.wait_for_syncs(2)  # A write from before the mode change may still be in flight.
            mark = control_plane.audit_log.position()
            metrics_server.values.set_external(namespace, QUEUE, Series(str(length)))
            await controller.wait_for_syncs(4)
            writes = [request for request in controller.requests(mark) if request.is_write]
            assert {request.resource for request in writes} <= {"leases", "events"}

        async def scale_for(length: int) -> None:
            metrics_server.values.set_external(namespace, QUEUE, Series(str(length)))
            await workload.wait_for_replicas(length // 10)

        await scale_for(30)
        frozen = await command(control_plane, "freeze", "--all", *lease_flags)
        assert (frozen.status, frozen.errors) == (0, "")
        await controller.wait_for_metric("hpa_controller_hpas", 1, mode="freeze")
        await assert_no_writes(50)
        assert any("unfreeze --all" in line for line in await controller.findings())
        explained = await controller.explain(f"{namespace}/{WORKER}")
        assert explained["syncs"][-1]["withheld"]["reason"] == "frozen"

        assert (await command(control_plane, "unfreeze", "--all", *lease_flags)).status == 0
        await workload.wait_for_replicas(5)

        demoted = await command(control_plane, "demote", namespace, *lease_flags)
        assert demoted.status == 0
        await controller.wait_for_metric("hpa_controller_hpas", 1, mode="shadow")
        await assert_no_writes(70)
        denied = await command(control_plane, "promote", namespace, "--as=stranger", *lease_flags)
        assert (denied.status, 'User "stranger"' in denied.errors) == (3, True), denied
        assert (await command(control_plane, "promote", namespace, *lease_flags)).status == 0
        await workload.wait_for_replicas(7)
    await admin.delete(f"{CONFIG_MAPS}/modes")


async def test_freeze_fails_if_no_controller_is_running(control_plane: ControlPlane, namespace: str) -> None:
    frozen = await command(control_plane, "freeze", "--all", f"--lease-namespace={namespace}")
    assert frozen.status == 1
    assert f"{namespace}/modes" in frozen.errors


async def test_freeze_fails_if_leader_ignores_modes(control_plane: ControlPlane) -> None:
    lease_flags = (f"--lease-namespace={LEASE_NAMESPACE}", "--lease-name=no-modes")
    async with ControllerProcess.start(control_plane, "no-modes") as controller:
        await controller.wait_leading()
        result = await command(control_plane, "freeze", "--all", *lease_flags)
        assert result.status == 1, result
        assert "--modes-configmap" in result.errors


async def test_missing_configmap_permission_is_reported(control_plane: ControlPlane) -> None:
    await control_plane.ensure_running()
    async with ControllerProcess.start(control_plane, "modes-forbidden", "--modes-configmap=modes") as controller:
        await controller.wait_for_logged_error('cannot list resource "configmaps"')
        assert any("modes" in finding for finding in await controller.findings())
