"""With --keep-history, scaling policies and stabilization windows survive restarts."""

from __future__ import annotations

import datetime as dt
from typing import TYPE_CHECKING

from tests.support.cluster import autoscalers, roles
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess, get_recording_directory
from tests.support.cluster.metrics_server import MetricsServer
from tests.support.cluster.metrics_values import Series
from tests.support.cluster.permissions import rules
from tests.support.cluster.roles import LEASE_NAMESPACE
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload_kinds import DEPLOYMENT
from tests.support.recordings.checks import check_unchanged

if TYPE_CHECKING:
    from tests.support.cluster.api_client import ApiClient

LEASE = "keeping"
FLAGS = (
    "--leader-elect-lease-duration=3s",
    "--leader-elect-renew-deadline=2s",
    "--leader-elect-retry-period=500ms",
    f"--leader-elect-resource-name={LEASE}",
    "--keep-history",
    "--keep-history-interval=1s",
)
# Allows only two additional replicas during the whole test.
TWO_PODS_POLICY = {
    "scaleUp": {
        "stabilizationWindowSeconds": 0,
        "policies": [{"type": "Pods", "value": 2, "periodSeconds": 1800}],
    }
}
WINDOW_S = 25
RUNS_MAX = 20
STABILIZED = {"scaleDown": {"stabilizationWindowSeconds": WINDOW_S}}
HISTORIES = f"/api/v1/namespaces/{LEASE_NAMESPACE}/configmaps"


async def grant_checkpoint_permissions(admin: ApiClient) -> None:
    """Grant the permissions that the chart adds for keepHistory."""
    role = "e2e:histories"
    await roles.define_cluster_role(admin, role, rules("own", "keepsHistory"))
    subject = roles.group(roles.CONTROLLERS)
    await roles.bind_role(admin, LEASE_NAMESPACE, role, subject)
    for verb in ("create", "patch"):
        await roles.wait_allowed(admin, subject, verb, "configmaps", LEASE_NAMESPACE)


async def create(admin: ApiClient, server: MetricsServer, namespace: str) -> None:
    """Create the HPAs `rising`, with 2 replicas and load for 10, and `falling`, with 6 replicas and load for 6."""
    server.values.set_external(namespace, "rising", Series("100"))
    server.values.set_external(namespace, "falling", Series("60"))
    for name, replicas, behavior in (("rising", 2, TWO_PODS_POLICY), ("falling", 6, STABILIZED)):
        await admin.create(DEPLOYMENT.path(namespace), DEPLOYMENT.manifest(name, replicas))
        metric = autoscalers.external(name, averageValue="10")
        target = autoscalers.reference(DEPLOYMENT, name)
        await admin.create(
            autoscalers.path(namespace),
            autoscalers.manifest(name, target, [metric], maximum=100, behavior=behavior),
        )


async def replicas(admin: ApiClient, namespace: str, name: str) -> int:
    return int((await admin.get(DEPLOYMENT.path(namespace, name)))["spec"]["replicas"])


async def wait_for_replicas(admin: ApiClient, namespace: str, name: str, count: int, timeout_s: float = 20.0) -> None:
    async def check() -> bool:
        return await replicas(admin, namespace, name) == count

    await wait_until(check, f"{name} to have {count} replicas", timeout_s=timeout_s)


async def test_policies_and_windows_survive_restarts(
    control_plane: ControlPlane,
    controller_rbac: None,  # noqa: ARG001  # fixture dependency
    metrics_server: MetricsServer,
    namespace: str,
) -> None:
    admin = control_plane.admin
    await grant_checkpoint_permissions(admin)
    await create(admin, metrics_server, namespace)
    # A kill restarts the window, so drop the load after the last kill. Then restart gracefully until the window ends.
    killed, drop_run = (1, 2), 3
    start = control_plane.audit_log.position()
    runs: list[ControllerProcess] = []
    for number in range(RUNS_MAX):
        name = f"keeps-{number}"
        async with ControllerProcess.start(control_plane, name, *FLAGS) as controller:
            await controller.wait_leading()
            if number == 0:
                await wait_for_replicas(admin, namespace, "rising", 4)
            if number == drop_run:
                await controller.wait_for_syncs(4)
                metrics_server.values.set_external(namespace, "falling", Series("10"))
                dropped_at = dt.datetime.now(dt.UTC)  # noqa: TID251  # compared with audit timestamps
            await controller.wait_for_syncs(8)
            if number in killed:
                controller.process.kill()
            else:
                await controller.stop()
            runs.append(controller)
        check_unchanged(get_recording_directory(control_plane, name))
        assert await replicas(admin, namespace, "rising") == 4, f"run {number + 1} exceeded the policy"
        if await replicas(admin, namespace, "falling") == 1:
            break
    [down] = [
        request
        for controller in runs
        for request in controller.requests(start)
        if request.resource == "deployments/scale"
        and request.is_write
        and request.accepted
        and request.name == "falling"
    ]
    waited_s = (down.received - dropped_at).total_seconds()
    assert waited_s >= WINDOW_S - 2, "scaled down within the stabilization window"
    assert len(runs) > drop_run + 1, "the window must span a restart"
    checkpoint = await admin.get(f"{HISTORIES}/{LEASE}-history-0")
    assert set(checkpoint["binaryData"]) == {"history"}
