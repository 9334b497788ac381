"""Run the real metrics-server against KWOK's kubelet API."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from tests.support.cluster.aggregation import register_metrics_apis
from tests.support.cluster.kubeconfig import write_kubeconfig
from tests.support.cluster.metrics_server import SERVICE_NAME, SERVICE_NAMESPACE, MetricsApi
from tests.support.cluster.programs import find_program
from tests.support.cluster.roles import bind_cluster_role, bind_role, define_cluster_role, user
from tests.support.cluster.server_process import ServerError, ServerProcess, reserve_port

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.cluster.control_plane import ControlPlane

RESOLUTION_S = 10
"""The shortest scrape interval that metrics-server allows. CPU usage needs two scrapes."""

_USER = "metrics-server"
_READER_ROLE = "e2e:kubelet-metrics-reader"
_CONFIGURATION_ROLE = "e2e:front-proxy-configuration-reader"
# The same permissions as in metrics-server's manifests.
_READER_RULES = [
    {"apiGroups": [""], "resources": ["nodes/metrics"], "verbs": ["get"]},
    {"apiGroups": [""], "resources": ["pods", "nodes"], "verbs": ["get", "list", "watch"]},
]
_CONFIGURATION_RULES = [
    {
        "apiGroups": [""],
        "resources": ["configmaps"],
        "resourceNames": ["extension-apiserver-authentication"],
        "verbs": ["get", "list", "watch"],
    }
]


@asynccontextmanager
async def real_metrics_server(plane: ControlPlane) -> AsyncIterator[ServerProcess]:
    """Start metrics-server and register it for metrics.k8s.io."""
    await _grant(plane)
    with reserve_port() as holder:
        port = int(holder.getsockname()[1])
        process = ServerProcess("metrics-server", _command(plane, port), plane.files.logs / "metrics-server.log")
        process.start()
        try:
            try:
                await register_metrics_apis(
                    plane.admin, port, plane.files.authority, [(MetricsApi.RESOURCE, "v1beta1")]
                )
            except TimeoutError as error:
                raise ServerError(f"{error}; {process.last_lines()}") from None
            yield process
        finally:
            await process.stop()


async def _grant(plane: ControlPlane) -> None:
    subject = user(_USER)
    await define_cluster_role(plane.admin, _READER_ROLE, _READER_RULES)
    await define_cluster_role(plane.admin, _CONFIGURATION_ROLE, _CONFIGURATION_RULES)
    await bind_cluster_role(plane.admin, _READER_ROLE, subject)
    await bind_cluster_role(plane.admin, "system:auth-delegator", subject)
    await bind_role(plane.admin, "kube-system", _CONFIGURATION_ROLE, subject)


def _command(plane: ControlPlane, port: int) -> list[str]:
    authority = plane.files.authority
    serving = authority.issue_server("real-metrics-server", [f"{SERVICE_NAME}.{SERVICE_NAMESPACE}.svc"])
    kubeconfig = write_kubeconfig(
        plane.files.kubeconfigs / "metrics-server", plane.url, authority.certificate, plane.credential_for(_USER)
    )
    flags = {
        "kubeconfig": kubeconfig,
        "authentication-kubeconfig": kubeconfig,
        "authorization-kubeconfig": kubeconfig,
        "bind-address": "127.0.0.1",
        "secure-port": port,
        "permit-port-sharing": "true",
        "tls-cert-file": serving.certificate,
        "tls-private-key-file": serving.key,
        "metric-resolution": f"{RESOLUTION_S}s",
        "kubelet-request-timeout": "5s",
        "kubelet-certificate-authority": authority.certificate,
        "kubelet-preferred-address-types": "InternalIP",
        "kubelet-use-node-status-port": "true",
    }
    return [str(find_program("metrics-server")), *(f"--{name}={value}" for name, value in flags.items())]
