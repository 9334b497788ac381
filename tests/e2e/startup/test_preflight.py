"""The controller reports cluster misconfiguration and keeps running."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import pytest

from tests.support.cluster import autoscalers, roles
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.metrics_values import Series
from tests.support.cluster.roles import install_controller_rbac
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import DEPLOYMENT, STATEFUL_SET, WorkloadKind

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.cluster.api_client import ApiClient
    from tests.support.cluster.metrics_server import MetricsServer

QUEUE = "queue"


async def has_finding(controller: ControllerProcess, *words: str) -> bool:
    """Return whether a single finding contains all the fragments."""
    return any(all(word in line for word in words) for line in await controller.findings())


async def create_autoscaler(admin: ApiClient, namespace: str, kind: WorkloadKind, minimum: int = 1) -> None:
    manifest = autoscalers.manifest(
        kind.plural,
        autoscalers.reference(kind, kind.plural),
        [autoscalers.external(QUEUE, averageValue="10")],
        minimum=minimum,
    )
    await admin.create(autoscalers.path(namespace), manifest)


async def test_missing_autoscaling_v2_is_reported(tmp_path: Path) -> None:
    async with ControlPlane.start(tmp_path, api_server_flags=["--runtime-config=autoscaling/v2=false"]) as plane:
        await install_controller_rbac(plane.admin)
        async with ControllerProcess.start(plane, "without-v2", ready=False) as controller:
            words = ("[!]server: ", "autoscaling/v2", "--runtime-config")
            await wait_until(partial(has_finding, controller, *words), "the finding")
            assert (await controller.health("/livez"))[0] == 200
            await controller.wait_for_log(server_version=(await plane.admin.get("/version"))["gitVersion"])


@pytest.mark.needs_release("1.36")
async def test_missing_metrics_api_and_gate_mismatch_are_reported(tmp_path: Path) -> None:
    async with ControlPlane.start(tmp_path) as plane:
        admin = plane.admin
        await install_controller_rbac(admin)
        await create_autoscaler(admin, "default", DEPLOYMENT, minimum=0)
        async with ControllerProcess.start(plane, "bare", "--feature-gates=HPAScaleToZero=false") as controller:
            hpa = f"default/{DEPLOYMENT.plural}"
            for words in (
                ("[i]server: ", (await admin.get("/version"))["gitVersion"]),
                ("[!]external.metrics.k8s.io: ", hpa, "kubectl hpa doctor"),
                ("[!]HPAScaleToZero: ", hpa, "--feature-gates=HPAScaleToZero=true"),
            ):
                await wait_until(partial(has_finding, controller, *words), f"a finding with {words}")
            assert not await has_finding(controller, "custom.metrics.k8s.io"), "no HPA uses this API"
            logged = [line["finding"] for line in controller.logs() if line.get("finding")]
            assert sorted(logged) == sorted(set(logged)), "each finding must be logged once"


@pytest.mark.usefixtures("controller_rbac")
async def test_revoked_scale_permission_affects_only_that_kind(
    control_plane: ControlPlane, metrics_server: MetricsServer, namespace: str
) -> None:
    admin = control_plane.admin
    user = "revoked"
    role = "e2e:scales-of-deployments"
    upstream = await admin.get(f"/apis/rbac.authorization.k8s.io/v1/clusterroles/{roles.UPSTREAM_ROLE}")
    others = [rule for rule in upstream["rules"] if rule["resources"] != ["*/scale"]]
    scales = {
        "apiGroups": ["apps"],
        "resources": ["statefulsets/scale", "deployments/scale"],
        "verbs": ["get", "update"],
    }
    await roles.define_cluster_role(admin, role, [*others, scales])
    await roles.bind_cluster_role(admin, role, roles.user(user))
    await roles.bind_role(admin, roles.LEASE_NAMESPACE, roles.LEASE_ROLE, roles.user(user))
    await roles.wait_allowed(admin, roles.user(user), "update", "deployments/scale.apps")
    metrics_server.values.set_external(namespace, QUEUE, Series("20"))
    for kind in (DEPLOYMENT, STATEFUL_SET):
        await admin.create(kind.path(namespace), kind.manifest(kind.plural, 2))
        await create_autoscaler(admin, namespace, kind)
    start = ControllerProcess.start(control_plane, user, kubeconfig=control_plane.kubeconfig_for(user))
    async with (
        WorkloadSimulator(admin, DEPLOYMENT, namespace, DEPLOYMENT.plural) as deployment,
        WorkloadSimulator(admin, STATEFUL_SET, namespace, STATEFUL_SET.plural) as stateful_set,
        start as controller,
    ):
        await controller.wait_for_syncs(2)
        await roles.define_cluster_role(
            admin, role, [*others, {**scales, "verbs": ["get"]}, {**scales, "resources": ["statefulsets/scale"]}]
        )
        await roles.wait_denied(admin, roles.user(user), "update", "deployments/scale.apps")
        metrics_server.values.set_external(namespace, QUEUE, Series("40"))
        await stateful_set.wait_for_replicas(4)
        await controller.wait_for_logged_error(f'User "{user}" cannot update resource "deployments/scale"')
        assert (await controller.health())[0] == 200
        assert await _replicas(admin, namespace) == 2
        await roles.define_cluster_role(admin, role, [*others, scales])
        await deployment.wait_for_replicas(4)


async def _replicas(admin: ApiClient, namespace: str) -> int:
    return int((await admin.get(DEPLOYMENT.path(namespace, DEPLOYMENT.plural)))["spec"]["replicas"])
