"""Fixtures for installing the chart on the shared control plane."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest
import pytest_asyncio

from tests.e2e.chart.releases import Helm
from tests.support.cluster.api_client import APPLY_PATCH, ApiError
from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from tests.support.cluster.control_plane import ControlPlane

_MONITORING = {"servicemonitors": "ServiceMonitor", "podmonitors": "PodMonitor", "prometheusrules": "PrometheusRule"}
_GROUP = "monitoring.coreos.com"


@pytest.fixture(scope="session")
def helm(control_plane: ControlPlane, tmp_path_factory: pytest.TempPathFactory) -> Helm:
    """Return Helm 4 with cluster-admin credentials."""
    return Helm(control_plane.admin_kubeconfig, tmp_path_factory.mktemp("helm"))


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def monitoring_crds(control_plane: ControlPlane) -> None:
    """Install schemaless stand-ins for the Prometheus Operator's CRDs."""
    admin = control_plane.admin
    for plural, kind in _MONITORING.items():
        open_schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        version: dict[str, Any] = {"name": "v1", "served": True, "storage": True}
        manifest = {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.{_GROUP}"},
            "spec": {
                "group": _GROUP,
                "scope": "Namespaced",
                "names": {"plural": plural, "singular": kind.lower(), "kind": kind, "listKind": f"{kind}List"},
                "versions": [version | {"schema": {"openAPIV3Schema": open_schema}}],
            },
        }
        path = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{plural}.{_GROUP}?fieldManager=e2e"
        await admin.patch(path, manifest, APPLY_PATCH)
    for plural in _MONITORING:

        async def is_served(plural: str = plural) -> bool:
            await admin.get(f"/apis/{_GROUP}/v1/{plural}")
            return True

        await wait_until(is_served, f"{plural} to be served", ignoring=(ApiError,))
