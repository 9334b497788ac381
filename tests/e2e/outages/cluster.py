"""A small cluster whose HPAs scale on a real Prometheus, under hpa-controller or under the built-in controller."""

import asyncio
import enum
import json
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from yarl import URL

from tests.e2e.outages.network import TcpProxy
from tests.e2e.prometheus.exporter import Exporter
from tests.e2e.prometheus.programs import Prometheus, start_adapter
from tests.support.cluster import autoscalers
from tests.support.cluster.accounts import controller_account
from tests.support.cluster.aggregation import prepare_served_api, register_metrics_apis
from tests.support.cluster.audit_rules import AuditedRequest
from tests.support.cluster.control_plane import ControlPlane, Datastore
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.kubeconfig import write_kubeconfig
from tests.support.cluster.metrics_server import MetricsApi
from tests.support.cluster.roles import install_controller_rbac
from tests.support.cluster.server_process import ServerProcess
from tests.support.cluster.waiting import in_background, wait_until
from tests.support.cluster.workload_kinds import DEPLOYMENT

NAMESPACE = "default"
METRIC = "demand"
INITIAL_REPLICAS = 3

_TIMEOUT_S = 240
_RULE = {
    "seriesQuery": METRIC,
    "resources": {"overrides": {"namespace": {"resource": "namespace"}}},
    "metricsQuery": "sum(<<.Series>>{<<.LabelMatchers>>})",
}


class Scaler(enum.StrEnum):
    """The controller that scales, and the source of its metrics."""

    ADAPTER = "built-in with prometheus-adapter"
    SERVED = "built-in with hpa-controller"
    OWN = "hpa-controller"


@dataclass(frozen=True)
class Setup:
    """The cluster to start. `flags` are for hpa-controller, and `names` are the Deployments that have an HPA."""

    scaler: Scaler = Scaler.OWN
    datastore: Datastore = "etcd"
    period_s: float = 15.0
    flags: Sequence[str] = ()
    names: Sequence[str] = ("web", "api", "worker")


class LabCluster:
    """A running cluster. The controllers reach the API server through `network`.

    Attributes:
        reader: The process that queries Prometheus: hpa-controller or the adapter.
        controllers: The replicas of hpa-controller, in the order in which they started.
    """

    reader: ServerProcess

    def __init__(
        self, setup: Setup, plane: ControlPlane, network: TcpProxy, exporter: Exporter, prometheus: Prometheus
    ) -> None:
        self.setup = setup
        self.plane = plane
        self.network = network
        self.prometheus = prometheus
        self.controllers: list[ControllerProcess] = []
        self._exporter = exporter
        self._demand = dict.fromkeys(setup.names, INITIAL_REPLICAS)
        self._rules = plane.files.state / "rules.yaml"
        self._stack = AsyncExitStack()
        self._audit_position = 0

    @classmethod
    @asynccontextmanager
    async def start(cls, setup: Setup, directory: Path | None = None) -> AsyncIterator[Self]:
        """Start the cluster, and wait until each HPA has scaled its Deployment to `INITIAL_REPLICAS`."""
        controllers = [] if setup.scaler is Scaler.OWN else ["horizontalpodautoscaling"]
        async with (
            ControlPlane.start(directory, datastore=setup.datastore, controllers=controllers) as plane,
            TcpProxy.start(plane.url) as network,
            Exporter.serving() as exporter,
            Prometheus.start(
                plane.files.state, plane.files.logs / "prometheus.log", exporter.configuration()
            ) as server,
        ):
            cluster = cls(setup, plane, network, exporter, server)
            async with cluster._stack:
                await cluster.set_demand({})
                await cluster._start_scaler()
                for name in setup.names:
                    await cluster.create_deployment(name, 1)
                    await cluster.create_hpa(name)
                await cluster.wait_for_replicas(dict.fromkeys(setup.names, INITIAL_REPLICAS))
                yield cluster

    async def create_deployment(self, name: str, replicas: int) -> None:
        """Create a Deployment. It gets no pods, which an External metric with an average value does not need."""
        await self.plane.admin.create(DEPLOYMENT.path(NAMESPACE), DEPLOYMENT.manifest(name, replicas))

    async def create_hpa(self, name: str, minimum: int = 1) -> None:
        """Create an HPA whose metric is the demand of the Deployment `name`."""
        metric = autoscalers.external(METRIC, {"app": name}, averageValue="1")
        hpa = autoscalers.manifest(name, autoscalers.reference(DEPLOYMENT, name), [metric], minimum=minimum)
        await self.plane.admin.create(autoscalers.path(NAMESPACE), hpa)

    async def edit_hpa(self, name: str, **fields: object) -> None:
        """Replace fields of an HPA's spec."""
        await self.plane.admin.patch(autoscalers.path(NAMESPACE, name), {"spec": fields})

    async def set_demand(self, replicas: dict[str, int]) -> None:
        """Set the counts that the Deployments need, and wait until Prometheus has them."""
        self._demand |= replicas
        self._exporter.lines = [
            f'{METRIC}{{namespace="{NAMESPACE}",app="{name}"}} {count}' for name, count in self._demand.items()
        ]
        await wait_until(lambda: self.prometheus.query(f"sum({METRIC}) == {sum(self._demand.values())}"), "a scrape")

    async def wait_for_replicas(self, expected: dict[str, int]) -> float:
        """Wait until the Deployments have these counts, and return the seconds that it took."""

        async def has_scaled() -> bool:
            deployments = await self.plane.admin.get(DEPLOYMENT.path(NAMESPACE))
            counts = {item["metadata"]["name"]: item["spec"]["replicas"] for item in deployments["items"]}
            assert expected.items() <= counts.items(), counts
            return True

        start_s = time.monotonic()
        await wait_until(has_scaled, str(expected), timeout_s=_TIMEOUT_S, poll_s=0.5, ignoring=(AssertionError,))
        return time.monotonic() - start_s

    async def start_audit(self) -> None:
        """Let the syncs in progress finish, and count requests from then on."""
        await asyncio.sleep(self.setup.period_s)
        self._audit_position = self.plane.audit_log.position()

    def list_scale_writes(self) -> list[tuple[str, int]]:
        """Return the Deployment and the count of each stored scale write since `start_audit`."""
        entries = self.plane.audit_log.entries(self._audit_position, containing="/scale")
        requests = map(AuditedRequest.from_entry, entries)
        stored = [request for request in requests if (request.verb, request.code) == ("update", 200)]
        return [(request.name, request.request_object["spec"]["replicas"]) for request in stored]

    def count_pod_lists(self) -> int:
        """Return how often hpa-controller has listed all pods since `start_audit`."""
        count = 0
        for entry in self.plane.audit_log.entries(self._audit_position, containing=self.controllers[0].user):
            request = AuditedRequest.from_entry(entry)
            is_streamed = "sendInitialEvents" in request.query and entry["stage"] == "ResponseStarted"
            is_paginated = request.verb == "list" and request.query.get("limit") != "1"
            if request.resource == "pods" and (is_streamed or is_paginated):
                count += 1
        return count

    async def add_replica(self, *flags: str) -> None:
        """Start a replica of hpa-controller. Nothing restarts it."""
        name = f"replica-{len(self.controllers)}"
        account = await controller_account(self.plane, name, self.network.url)
        if self.setup.scaler is Scaler.SERVED:
            await self._allow_serving(account.user)
        starting = ControllerProcess.start(
            self.plane,
            name,
            f"--horizontal-pod-autoscaler-sync-period={self.setup.period_s}s",
            "--horizontal-pod-autoscaler-downscale-stabilization=5m",
            "--leader-elect-resource-name=hpa-controller",
            f"--prometheus-url={self.prometheus.url}",
            f"--prometheus-rules={self._rules}",
            "--metrics-source=external=prometheus",
            *flags,
            *self.setup.flags,
            kubeconfig=account.kubeconfig,
            user=account.user,
        )
        self.controllers.append(await self._stack.enter_async_context(starting))
        self.reader = self.controllers[0].process

    async def _allow_serving(self, user: str) -> None:
        subject = ("serving", f"--user={user}", "--namespace=kube-system")
        await self.plane.kubectl("create", "clusterrolebinding", *subject, "--clusterrole=system:auth-delegator")
        await self.plane.kubectl("create", "rolebinding", *subject, "--role=extension-apiserver-authentication-reader")

    async def _start_scaler(self) -> None:
        self._rules.write_text(json.dumps({"externalRules": [_RULE]}))
        await install_controller_rbac(self.plane.admin)
        match self.setup.scaler:
            case Scaler.OWN:
                await self.add_replica()
            case Scaler.SERVED:
                await self._start_built_in(await self._start_served_api())
            case Scaler.ADAPTER:
                await self._start_built_in(await self._start_adapter())

    async def _start_served_api(self) -> int:
        served = prepare_served_api(self.plane.files)
        await self.add_replica("--shadow", *served.flags)
        return served.port

    async def _start_adapter(self) -> int:
        relist = "--metrics-relist-interval=1m"
        starting = start_adapter(self.plane, self._rules, self.prometheus.url, "adapter", relist, service=True)
        self.reader, url = await self._stack.enter_async_context(starting)
        return URL(url).port or 0

    async def _start_built_in(self, metrics_port: int) -> None:
        """Run kube-controller-manager as in a real cluster: it exits when it loses its Lease, and is started again."""
        files = self.plane.files
        await register_metrics_apis(self.plane.admin, metrics_port, files.authority, [(MetricsApi.EXTERNAL, "v1beta1")])
        identity = self.plane.credential_for("system:kube-controller-manager")
        path = files.kubeconfigs / "kube-controller-manager"
        write_kubeconfig(path, self.network.url, files.authority.certificate, identity)
        process = self.plane.controller_manager
        assert process is not None
        process.kill()
        process.command += ["--leader-elect=true", f"--horizontal-pod-autoscaler-sync-period={self.setup.period_s}s"]

        async def keep_running() -> None:
            while True:
                if self.plane.api_server.running and not process.running:
                    process.start()  # The kubelet would add a growing backoff.
                await asyncio.sleep(1)

        await self._stack.enter_async_context(in_background(keep_running()))
