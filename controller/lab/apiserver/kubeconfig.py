"""Generation of a kubeconfig for the lab."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

import yaml

from controller.kube.config import CLUSTER_EXTENSION

if TYPE_CHECKING:
    from pathlib import Path

_NAME = "lab"


def write_kubeconfig(path: Path, *, url: str, namespace: str, authority: Path | None, token: str | None) -> None:
    """Write a kubeconfig with mode 0600, replacing any existing file. `authority` is the CA file for HTTPS."""
    cluster: dict[str, Any] = {"server": url}
    if authority is not None:
        cluster["certificate-authority"] = str(authority)
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": _NAME, "cluster": cluster}],
        "users": [{"name": _NAME, "user": {} if token is None else {"token": token}}],
        "contexts": [{"name": _NAME, "context": {"cluster": _NAME, "user": _NAME, "namespace": namespace}}],
        "current-context": _NAME,
    }
    _write(path, document)


def set_introspection_address(path: Path, address: str) -> None:
    """Add the controller's address to a kubeconfig. The lab's controller has no pod to port-forward to."""
    document = yaml.safe_load(path.read_bytes())
    document["clusters"][0]["cluster"]["extensions"] = [{"name": CLUSTER_EXTENSION, "extension": {"address": address}}]
    _write(path, document)


def _write(path: Path, document: dict[str, Any]) -> None:
    temporary = path.with_suffix(".tmp")
    temporary.unlink(missing_ok=True)
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w", encoding="utf-8") as file:
        yaml.safe_dump(document, file, sort_keys=False)
    temporary.replace(path)
