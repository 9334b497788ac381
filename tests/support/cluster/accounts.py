"""ServiceAccounts for controllers behind a TLS-terminating proxy, where client certificates do not work."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING

from tests.support.cluster.kubeconfig import write_kubeconfig
from tests.support.cluster.namespaces import create_service_account
from tests.support.cluster.roles import (
    LEASE_NAMESPACE,
    SCALE_WATCH_ROLE,
    allow_control,
    bind_cluster_role,
    service_account,
)

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.cluster.control_plane import ControlPlane


@dataclasses.dataclass(frozen=True)
class Account:
    """A kubeconfig and the username that it has in the audit log."""

    user: str
    kubeconfig: Path


async def controller_account(plane: ControlPlane, name: str, url: str) -> Account:
    """Create a ServiceAccount with the controller's permissions and a kubeconfig that points to `url`.

    Call `install_controller_rbac` first.
    """
    await create_service_account(plane.admin, LEASE_NAMESPACE, name)
    subject = service_account(LEASE_NAMESPACE, name)
    await bind_cluster_role(plane.admin, SCALE_WATCH_ROLE, subject)
    await allow_control(plane.admin, subject)
    token = await plane.service_account_token(LEASE_NAMESPACE, name)
    path = write_kubeconfig(plane.files.kubeconfigs / name, url, plane.files.authority.certificate, token)
    return Account(f"system:serviceaccount:{LEASE_NAMESPACE}:{name}", path)
