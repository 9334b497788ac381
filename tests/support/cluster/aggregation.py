"""Register APIServices that route the metrics APIs to a server on loopback."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, NamedTuple

from tests.support.cluster.api_client import APPLY_PATCH, CONNECTION_ERRORS, ApiClient, ApiError
from tests.support.cluster.metrics_server import SERVICE_NAME, SERVICE_NAMESPACE, MetricsApi
from tests.support.cluster.server_process import reserve_port
from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.support.cluster.certificates import CertificateAuthority
    from tests.support.cluster.commands import Files

METRICS_VERSIONS: Sequence[tuple[MetricsApi, str]] = (
    (MetricsApi.RESOURCE, "v1beta1"),
    (MetricsApi.CUSTOM, "v1beta1"),
    (MetricsApi.CUSTOM, "v1beta2"),
    (MetricsApi.EXTERNAL, "v1beta1"),
)

_API_SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
_FIELD_MANAGER = "?fieldManager=e2e&force=true"


class ServedApi(NamedTuple):
    """A loopback port, and the flags that make hpa-controller serve the metrics APIs on it."""

    port: int
    flags: tuple[str, ...]


def prepare_served_api(files: Files) -> ServedApi:
    """Choose a free port, and issue a certificate for the Service that `register_metrics_apis` creates."""
    files.authority.issue_server("tls", ["localhost", f"{SERVICE_NAME}.{SERVICE_NAMESPACE}.svc"])
    with reserve_port() as holder:
        port = holder.getsockname()[1]
    flags = (f"--metrics-api-bind-address=127.0.0.1:{port}", f"--metrics-api-cert-dir={files.certificates}")
    return ServedApi(port, flags)


async def register_metrics_apis(
    admin: ApiClient,
    port: int,
    authority: CertificateAuthority,
    versions: Sequence[tuple[MetricsApi, str]] = METRICS_VERSIONS,
) -> None:
    """Route the API versions to a local port and wait until they are available.

    `authority` must have signed the server's certificate. v1beta2 is preferred over v1beta1, as in
    prometheus-adapter's manifests.
    """
    services = f"/api/v1/namespaces/{SERVICE_NAMESPACE}/services"
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": SERVICE_NAME},
        # There is no cluster network, so an ExternalName Service points the aggregator at localhost.
        "spec": {"type": "ExternalName", "externalName": "localhost", "ports": [{"port": port}]},
    }
    await admin.patch(f"{services}/{SERVICE_NAME}{_FIELD_MANAGER}", service, APPLY_PATCH)
    for group, version in versions:
        name = f"{version}.{group}"
        api_service = {
            "apiVersion": "apiregistration.k8s.io/v1",
            "kind": "APIService",
            "metadata": {"name": name},
            "spec": {
                "group": group,
                "version": version,
                "groupPriorityMinimum": 100,
                "versionPriority": 200 if version == "v1beta2" else 100,
                "service": {"namespace": SERVICE_NAMESPACE, "name": SERVICE_NAME, "port": port},
                "caBundle": base64.b64encode(authority.certificate_pem).decode(),
            },
        }
        await admin.patch(f"{_API_SERVICES}/{name}{_FIELD_MANAGER}", api_service, APPLY_PATCH)
    await wait_available(admin, versions)


async def unregister_metrics_apis(
    admin: ApiClient, versions: Sequence[tuple[MetricsApi, str]] = METRICS_VERSIONS
) -> None:
    """Delete the APIServices. The API server starts to return 404 shortly afterwards."""
    for group, version in versions:
        await admin.delete(f"{_API_SERVICES}/{version}.{group}")


async def wait_available(
    admin: ApiClient, versions: Sequence[tuple[MetricsApi, str]] = METRICS_VERSIONS, timeout_s: float = 40.0
) -> None:
    """Wait until every APIService is Available and serves discovery."""
    for group, version in versions:

        async def available(group: MetricsApi = group, version: str = version) -> bool:
            name = f"{version}.{group}"
            api_service = await admin.get(f"{_API_SERVICES}/{name}")
            conditions = api_service.get("status", {}).get("conditions", [])
            if not any(item["type"] == "Available" and item["status"] == "True" for item in conditions):
                raise ApiServiceUnavailableError(name, conditions)
            # The Available condition can be set before the aggregator proxies requests.
            await admin.get(f"/apis/{group}/{version}")
            return True

        await wait_until(
            available,
            f"APIService {version}.{group} to be available",
            timeout_s=timeout_s,
            ignoring=(ApiServiceUnavailableError, ApiError, *CONNECTION_ERRORS),
        )


class ApiServiceUnavailableError(Exception):
    """An APIService is not Available. The arguments are its name and conditions."""
