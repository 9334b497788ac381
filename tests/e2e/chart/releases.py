"""A Helm client, and helpers for inspecting a release."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
import yaml

from tests.support.chart import CHART
from tests.support.cluster.install_helm import find_helm
from tests.support.cluster.server_process import run_process

if TYPE_CHECKING:
    from collections.abc import Mapping

    from tests.support.cluster.api_client import ApiClient

KUBE_VERSION = "--kube-version=1.37.3"
MOSTLY_HELM_4 = (pytest.param(3, marks=pytest.mark.slow), 4)
"""The major versions for a fixture. In `make e2e`, Helm 3 runs only the upgrades and the README's commands."""

_HOOK = "helm.sh/hook"
_CANCELED_WATCH = re.compile(r'.*"Warning: watch ended with error".*context canceled.*')
"""Helm 4 sometimes logs this line when it stops its own watch of a hook. It is not a warning from the API server."""

# All resources that the chart can create.
NAMESPACED = (
    "/apis/apps/v1/{}/deployments",
    "/api/v1/{}/services",
    "/api/v1/{}/serviceaccounts",
    "/api/v1/{}/configmaps",
    "/apis/policy/v1/{}/poddisruptionbudgets",
    "/apis/networking.k8s.io/v1/{}/networkpolicies",
    "/apis/rbac.authorization.k8s.io/v1/{}/roles",
    "/apis/rbac.authorization.k8s.io/v1/{}/rolebindings",
    "/apis/monitoring.coreos.com/v1/{}/servicemonitors",
    "/apis/monitoring.coreos.com/v1/{}/podmonitors",
    "/apis/monitoring.coreos.com/v1/{}/prometheusrules",
)
CLUSTER_WIDE = (
    "/apis/rbac.authorization.k8s.io/v1/clusterroles",
    "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
    "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas",
)


class HelmError(Exception):
    """Helm failed or printed a warning. The message is its output."""


class Helm:
    """The Helm CLI of one major version, with an isolated home directory."""

    def __init__(self, kubeconfig: Path, home: Path, major: int = 4) -> None:
        self.major = major
        self._program = find_helm(major)
        self._home = home
        self._environment = {
            "PATH": os.environ.get("PATH", ""),
            "HOME": str(home),
            "KUBECONFIG": str(kubeconfig),
            "HELM_CACHE_HOME": str(home / "cache"),
            "HELM_CONFIG_HOME": str(home / "config"),
            "HELM_DATA_HOME": str(home / "data"),
        }

    async def run(self, *arguments: str | Path, timeout_s: float = 60.0) -> str:
        """Run Helm and return its standard output. Raises HelmError on failures and warnings."""
        result = await run_process(self._program, *arguments, environment=self._environment, timeout_s=timeout_s)
        stderr = _CANCELED_WATCH.sub("", result.errors)
        # Helm relays API server warnings, such as Pod Security violations.
        if result.status != 0 or "Warning:" in stderr or "WARNING:" in stderr:
            raise HelmError(f"{stderr.strip()}\n{result.output}".strip())
        return result.output

    def write_values(self, values: Mapping[str, Any]) -> Path:
        """Write a values file and return its path."""
        path = self._home / f"values-{len(list(self._home.glob('values-*')))}.yaml"
        path.write_text(json.dumps(values))
        return path

    async def apply(self, verb: str, release: str, namespace: str, values: Mapping[str, Any]) -> str:
        """Run `helm install` or `helm upgrade`, depending on `verb`, and return the output."""
        return await self.run(verb, release, CHART, "--namespace", namespace, "--values", self.write_values(values))

    async def template(
        self, values: Mapping[str, Any], *options: str | Path, release: str = "test", chart: Path = CHART
    ) -> list[dict[str, Any]]:
        """Render the chart and return its manifests, except for the hooks that only delete objects."""
        values_file = ("--values", self.write_values(values)) if values else ()
        output = await self.run("template", release, chart, KUBE_VERSION, *values_file, *options)
        manifests = filter(None, yaml.load_all(output, yaml.CSafeLoader))
        return [item for item in manifests if item["metadata"].get("annotations", {}).get(_HOOK) != "post-delete"]


async def list_release_objects(admin: ApiClient, release: str, namespace: str) -> dict[str, Any]:
    """Return the release's objects in the cluster, keyed by `Kind/name`."""
    query = {"labelSelector": f"app.kubernetes.io/instance={release}"}
    found: dict[str, Any] = {}
    for path in (*(path.format(f"namespaces/{namespace}") for path in NAMESPACED), *CLUSTER_WIDE):
        response = await admin.get(path, query)
        kind = str(response["kind"]).removesuffix("List")
        for item in response["items"]:
            # Another namespace may have a release of the same name.
            owner = item["metadata"].get("annotations", {}).get("meta.helm.sh/release-namespace")
            if owner == namespace:
                found[f"{kind}/{item['metadata']['name']}"] = item
    return found


def controller_flags(deployment: Mapping[str, Any]) -> list[str]:
    """Return the arguments that a Deployment passes to `hpa-controller run`."""
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    command, *flags = container["args"]
    assert command == "run"
    return [str(flag) for flag in flags]
