"""Upgrades from 0.4 with `--reuse-values`, on a real API server, with Helm 3 and Helm 4."""

import shlex
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from controller.manager.options import parse_options
from tests.e2e.chart.releases import Helm, HelmError, controller_flags
from tests.support.chart import CHART
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.install_helm import VERSIONS

RELEASE = "upgraded"
IGNORED = {
    "keepHistory": True,
    "statusUpdateInterval": "2m",
    "prometheus": {"prometheusRules": {"disabled": ["HPAControllerHistoryNotSaved"]}},
}
REJECTED = {
    "metricsSources": {"external": ["http-json"], "custom": ["http-json", "heapster"]},
    "metricsSourceOptions": {"http-json": {"url": "http://queue/stats", "value": "$.length"}},
    "extraArgs": ["--record=/var/recordings", "--record-max-bytes=2Gi", "--context=it's, $(kept)"],
}


@pytest.fixture(params=VERSIONS, ids="helm{}".format)
def helm(request: pytest.FixtureRequest, control_plane: ControlPlane, tmp_path: Path) -> Helm:
    return Helm(control_plane.admin_kubeconfig, tmp_path, request.param)


async def install_old_release(helm: Helm, directory: Path, namespace: str, values: Mapping[str, Any]) -> None:
    """Install a release that has the values of 0.4. Its objects do not matter to `--reuse-values`."""
    chart = directory / "old"
    chart.mkdir()
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: hpa-controller, version: 0.4.0}")
    shutil.copy(Path(__file__).with_name("values-0.4.yaml"), chart / "values.yaml")
    await helm.run("install", RELEASE, chart, "--namespace", namespace, "--values", helm.write_values(values))


async def read_flags(control_plane: ControlPlane, namespace: str) -> list[str]:
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments/{RELEASE}-hpa-controller"
    return controller_flags(await control_plane.admin.get(path))


async def test_removed_values_are_ignored_and_named(
    control_plane: ControlPlane, helm: Helm, namespace: str, tmp_path: Path
) -> None:
    await install_old_release(helm, tmp_path, namespace, IGNORED)

    notes = await helm.run("upgrade", RELEASE, CHART, "--namespace", namespace, "--reuse-values", "--set=image.tag=")

    assert "keepHistory was removed" in notes
    assert "statusUpdateInterval was removed" in notes
    assert "keepHistoryInterval" not in notes
    parse_options(*await read_flags(control_plane, namespace))
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")


async def test_command_in_the_error_completes_the_upgrade(
    control_plane: ControlPlane, helm: Helm, namespace: str, tmp_path: Path
) -> None:
    await install_old_release(helm, tmp_path, namespace, REJECTED)
    with pytest.raises(HelmError, match=r"--record in extraArgs.*http-json") as error:
        await helm.run("upgrade", RELEASE, CHART, "--namespace", namespace, "--reuse-values")

    command = str(error.value).partition("upgrade with: helm ")[2].splitlines()[0]
    notes = await helm.run(*(CHART if word == "CHART" else word for word in shlex.split(command)))

    assert "was removed" not in notes
    options = parse_options(*await read_flags(control_plane, namespace))
    assert options.sources.chains == {"custom": ("heapster",), "external": ("api",)}
    assert options.context == "it's, $(kept)"
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")
