"""Change a release's number of shards, and run its Deployments with the chart's flags and permissions."""

import dataclasses
from contextlib import AsyncExitStack

from controller.api.sharding import find_shard
from tests.e2e.chart.identities import RELEASE, install_release, local_flags
from tests.e2e.chart.releases import Helm
from tests.support.cluster import autoscalers
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.metrics_server import MetricsServer
from tests.support.cluster.metrics_values import Series
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload_kinds import DEPLOYMENT


async def test_upgrade_to_shards_replaces_deployment_and_grants_permissions(
    control_plane: ControlPlane, metrics_server: MetricsServer, helm: Helm, namespace: str
) -> None:
    admin = control_plane.admin
    metrics_server.values.set_external(namespace, "queue", Series("40"))
    metrics = [autoscalers.external("queue", averageValue="10")]
    await admin.create(DEPLOYMENT.path(namespace), DEPLOYMENT.manifest("web", 2))
    hpa = autoscalers.manifest("web", autoscalers.reference(DEPLOYMENT, "web"), metrics)
    await admin.create(autoscalers.path(namespace), hpa)

    async with install_release(control_plane, helm, {}) as release, AsyncExitStack() as stack:
        for total in (3, 2):
            await helm.apply("upgrade", RELEASE, release.namespace, {"shards": total})
            deployments = (await admin.get(DEPLOYMENT.path(release.namespace)))["items"]
            assert len(deployments) == total
        shards = [
            await stack.enter_async_context(
                dataclasses.replace(release, flags=local_flags(deployment)).run_controller(control_plane)
            )
            for deployment in deployments
        ]

        async def is_scaled_and_leading() -> bool:
            target = await admin.get(DEPLOYMENT.path(namespace, "web"))
            leading = [(await shard.metrics()).total("hpa_controller_leading") for shard in shards]
            return target["spec"]["replicas"] == 4 and leading == [1, 1]

        await wait_until(is_scaled_and_leading, "both shards to lead and the target to be scaled")
        for index, shard in enumerate(shards):
            namespaces = {row["namespace"] for row in await shard.rows()}
            assert (namespace in namespaces) == (index == find_shard(namespace, 2))
        # The shards share a ServiceAccount, so this includes the requests of both.
        assert not [request for request in shards[0].requests() if request.code == 403]
