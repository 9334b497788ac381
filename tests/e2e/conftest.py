"""Fixtures for the end-to-end tests: one control plane per pytest worker and one namespace per test."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
import pytest_asyncio

from tests.support.cluster.admission import limit_system_priority_classes
from tests.support.cluster.aggregation import register_metrics_apis, wait_available
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.metrics_server import MetricsServer
from tests.support.cluster.namespaces import create_namespace, delete_namespace
from tests.support.cluster.pytest_hooks import pytest_collection_modifyitems, session_loop
from tests.support.cluster.roles import install_controller_rbac
from tests.support.cluster.workload_kinds import FLEET, SWARM, create_custom_kind

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

__all__ = ["pytest_collection_modifyitems", "session_loop"]


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def control_plane(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ControlPlane]:
    """Start etcd and kube-apiserver, without kube-controller-manager, and install the Fleet and Swarm CRDs."""
    directory = tmp_path_factory.mktemp("control-plane")
    admission_flag = limit_system_priority_classes(tmp_path_factory.mktemp("admission"))
    async with ControlPlane.start(directory, api_server_flags=[admission_flag]) as plane:
        for kind in (FLEET, SWARM):
            await create_custom_kind(plane.admin, kind)
        yield plane


@pytest_asyncio.fixture(loop_scope="session")
async def namespace(control_plane: ControlPlane) -> AsyncIterator[str]:
    """Create a namespace and delete it with its contents after the test."""
    await control_plane.ensure_running()
    name = await create_namespace(control_plane.admin, "e2e")
    yield name
    await delete_namespace(control_plane.admin, name)


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def controller_rbac(control_plane: ControlPlane) -> None:
    """Grant the controller's RBAC permissions to the CONTROLLERS group."""
    await install_controller_rbac(control_plane.admin)


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def controller(
    request: pytest.FixtureRequest,
    control_plane: ControlPlane,
    controller_rbac: None,  # noqa: ARG001  # fixture dependency
    registered_metrics_server: MetricsServer,  # noqa: ARG001  # fixture dependency
) -> AsyncIterator[ControllerProcess]:
    """Run one controller, with a sync period of 1 s, for all tests of a module."""
    await control_plane.ensure_running()
    name = f"controller-of-{request.module.__name__.rpartition('.')[2].removeprefix('test_').replace('_', '-')}"
    async with ControllerProcess.start(control_plane, name) as running:
        yield running


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def registered_metrics_server(control_plane: ControlPlane) -> AsyncIterator[MetricsServer]:
    """Start the fake metrics server and register its APIServices. Most tests use `metrics_server` instead."""
    async with MetricsServer.start(control_plane.files) as server:
        await register_metrics_apis(control_plane.admin, server.port, control_plane.files.authority)
        yield server


@pytest_asyncio.fixture(loop_scope="session")
async def metrics_server(
    control_plane: ControlPlane, namespace: str, registered_metrics_server: MetricsServer
) -> AsyncIterator[MetricsServer]:
    """Provide the fake metrics server and reset its faults, requests and values after the test."""
    # After an API server restart, the APIServices take a moment to become available.
    await wait_available(control_plane.admin)
    registered_metrics_server.requests.clear()
    yield registered_metrics_server
    registered_metrics_server.reset()
    registered_metrics_server.values.clear(namespace)
