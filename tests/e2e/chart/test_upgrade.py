"""Upgrades from chart 0.4.0 on a real API server, with Helm 3 and Helm 4."""

import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.chart.releases import Helm, HelmError, controller_flags
from tests.support.chart import CHART
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.install_helm import VERSIONS
from tests.support.options import parse_options

OLD_CHART = Path(__file__).with_name("hpa-controller-0.4.0.tgz")
"""The output of `helm package charts/hpa-controller` at commit 81c83e10, which a shallow clone does not have."""

RELEASE = "upgraded"
IGNORED = {
    "keepHistory": True,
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


async def install_old_release(helm: Helm, namespace: str, values: Mapping[str, Any]) -> None:
    await helm.run("install", RELEASE, OLD_CHART, "--namespace", namespace, "--values", helm.write_values(values))


async def run_printed_command(helm: Helm, error: HelmError) -> str:
    """Run the Helm command that an error message suggests, and return the release's notes."""
    command = str(error).partition("upgrade with: helm ")[2].splitlines()[0]
    return await helm.run(*(CHART if word == "CHART" else word for word in shlex.split(command)))


async def read_flags(control_plane: ControlPlane, namespace: str) -> list[str]:
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments/{RELEASE}-hpa-controller"
    return controller_flags(await control_plane.admin.get(path))


async def read_certificate(control_plane: ControlPlane, namespace: str) -> str:
    secrets = await control_plane.admin.get(f"/api/v1/namespaces/{namespace}/secrets")
    (certificate,) = (item["data"]["tls.crt"] for item in secrets["items"] if "tls.crt" in item["data"])
    return str(certificate)


async def test_removed_values_are_ignored_and_named(control_plane: ControlPlane, helm: Helm, namespace: str) -> None:
    await install_old_release(helm, namespace, IGNORED)

    # Only a release of 0.3 can have statusUpdateInterval, because 0.4 rejected it.
    overrides = "--set=image.tag=,statusUpdateInterval=2m"
    notes = await helm.run("upgrade", RELEASE, CHART, "--namespace", namespace, "--reuse-values", overrides)

    assert "keepHistory was removed" in notes
    assert "statusUpdateInterval was removed" in notes
    assert "keepHistoryInterval" not in notes
    parse_options(*await read_flags(control_plane, namespace))
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")


async def test_command_in_the_error_completes_the_upgrade(
    control_plane: ControlPlane, helm: Helm, namespace: str
) -> None:
    await install_old_release(helm, namespace, REJECTED)
    with pytest.raises(HelmError, match=r"--record in extraArgs.*http-json") as error:
        await helm.run("upgrade", RELEASE, CHART, "--namespace", namespace, "--reuse-values")

    notes = await run_printed_command(helm, error.value)

    assert "was removed" not in notes
    options = parse_options(*await read_flags(control_plane, namespace))
    assert options.sources.chains == {"custom": ("heapster",), "external": ("api",)}
    assert options.context == "it's, $(kept)"
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")


async def test_command_in_the_error_works_if_only_http_json_was_served(
    control_plane: ControlPlane, helm: Helm, namespace: str
) -> None:
    values = {
        "metricsSources": {"external": ["http-json"]},
        "metricsSourceOptions": REJECTED["metricsSourceOptions"],
        "metricsApi": {"enabled": True, "external": True, "createApiServices": False},
    }
    await install_old_release(helm, namespace, values)
    assert any(flag.startswith("--metrics-api") for flag in await read_flags(control_plane, namespace))
    with pytest.raises(HelmError, match=r"http-json in metricsSources\.external") as error:
        await helm.run("upgrade", RELEASE, CHART, "--namespace", namespace, "--reuse-values")

    await run_printed_command(helm, error.value)

    flags = await read_flags(control_plane, namespace)
    assert parse_options(*flags).sources.chains == {"external": ("api",)}
    assert not any(flag.startswith("--metrics-api") for flag in flags)
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")


async def test_upgrade_with_a_values_file_keeps_the_certificate_and_can_be_rolled_back(
    control_plane: ControlPlane, helm: Helm, namespace: str
) -> None:
    values = {
        "prometheus": {"url": "http://prometheus:9090"},
        "metricsApi": {"enabled": True, "custom": True, "createApiServices": False},
    }
    await install_old_release(helm, namespace, values)
    old_flags = await read_flags(control_plane, namespace)
    old_certificate = await read_certificate(control_plane, namespace)

    notes = await helm.apply("upgrade", RELEASE, namespace, values)

    assert "query annotations are on" in notes
    assert "prometheus.queryAnnotations=false" in notes
    assert parse_options(*await read_flags(control_plane, namespace)).sources.query_annotations
    assert await read_certificate(control_plane, namespace) == old_certificate

    await helm.run("rollback", RELEASE, "1", "--namespace", namespace)
    assert await read_flags(control_plane, namespace) == old_flags
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")
