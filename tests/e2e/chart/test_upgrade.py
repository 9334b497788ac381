"""Upgrades from charts 0.4.0 and 0.5.0 on a real API server, with Helm 3 and Helm 4."""

import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from controller.util.version import __version__
from tests.e2e.chart.releases import Helm, HelmError, controller_flags, list_release_objects
from tests.support.chart import CHART
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.install_helm import VERSIONS
from tests.support.options import parse_options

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
REPLACED = {
    "emulatedVersion": 1.36,
    "algorithm": "legacy",
    "kubeApiQps": 0.5,
    "kubeApiBurst": 1_000_000,
    "concurrentHorizontalPodAutoscalerSyncs": 8,
    "foreignWriterSilencePeriods": 0,
    "horizontalPodAutoscalerSyncPeriod": "10s",
    "horizontalPodAutoscalerTolerance": 0,
    "horizontalPodAutoscalerDownscaleStabilization": "1m",
    "horizontalPodAutoscalerCpuInitializationPeriod": "2m",
    "horizontalPodAutoscalerInitialReadinessDelay": "0s",
    "leaderElectLeaseDuration": "30s",
    "leaderElectRenewDeadline": "20s",
    "leaderElectRetryPeriod": "3s",
    "maxSampleAge": "2m",
    "minSyncPeriod": "1s",
    "statusUpdateBudget": 0,
    "syncLogMib": 5,
    "extraArgs": ["--context=kept"],
    "tolerateControlPlane": True,
    "tolerations": [{"key": "lab", "operator": "Exists"}],
    "prometheus": {
        "url": "http://prometheus:9090",
        "rules": {"default": False, "custom": [{"seriesQuery": "a{b='c',d=\"e\"}", "metricsQuery": "<<.Series>>"}]},
        "podMonitor": {"enabled": True, "interval": "30s", "metricRelabelings": [{"action": "labeldrop"}]},
        "kubeControllerManagerJob": True,
    },
    "networkPolicy": {
        "enabled": True,
        "apiServerCidrs": ["127.0.0.1/32"],
        "additionalEgress": [{}],
        "healthFrom": [{"namespaceSelector": {}}],
    },
}
SERVING = {
    "prometheus": {"url": "http://prometheus:9090"},
    "metricsApi": {"enabled": True, "custom": True, "createApiServices": False},
}


@pytest.fixture(params=VERSIONS, ids="helm{}".format)
def helm(request: pytest.FixtureRequest, control_plane: ControlPlane, tmp_path: Path) -> Helm:
    return Helm(control_plane.admin_kubeconfig, tmp_path, request.param)


async def install_old_release(helm: Helm, namespace: str, values: Mapping[str, Any], version: str) -> None:
    """Install the output of `helm package` for an earlier version, which a shallow clone cannot rebuild."""
    chart = Path(__file__).with_name(f"hpa-controller-{version}.tgz")
    await helm.run("install", RELEASE, chart, "--namespace", namespace, "--values", helm.write_values(values))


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
    await install_old_release(helm, namespace, IGNORED, "0.4.0")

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
    await install_old_release(helm, namespace, REJECTED, "0.4.0")
    with pytest.raises(HelmError, match=r"--record in extraArgs.*http-json") as error:
        await helm.run("upgrade", RELEASE, CHART, "--namespace", namespace, "--reuse-values")

    notes = await run_printed_command(helm, error.value)

    assert "was removed" not in notes
    options = parse_options(*await read_flags(control_plane, namespace))
    assert options.sources.chains == {"custom": ("heapster",), "external": ("api",)}
    assert options.context == "it's, $(kept)"
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")


async def test_command_in_the_error_keeps_the_new_image(helm: Helm, namespace: str) -> None:
    image = {"registry": "old.example", "tag": "old", "digest": f"sha256:{'a' * 64}"}
    await install_old_release(helm, namespace, {"image": image, "kubeApiQps": 5}, "0.5.0")
    with pytest.raises(HelmError, match="leaves out your other changes") as error:
        await helm.apply("upgrade", RELEASE, namespace, {"image": {"registry": "new.example"}, "kubeApiQps": 5})

    await run_printed_command(helm, error.value)

    manifest = await helm.run("get", "manifest", RELEASE, "--namespace", namespace)
    assert f'image: "new.example/hpa-controller:{__version__}"' in manifest
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")


async def test_command_in_the_error_works_if_only_http_json_was_served(
    control_plane: ControlPlane, helm: Helm, namespace: str
) -> None:
    values = {
        "metricsSources": {"external": ["http-json"]},
        "metricsSourceOptions": REJECTED["metricsSourceOptions"],
        "metricsApi": {"enabled": True, "external": True, "createApiServices": False},
    }
    await install_old_release(helm, namespace, values, "0.4.0")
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
    await install_old_release(helm, namespace, SERVING, "0.5.0")
    old_flags = await read_flags(control_plane, namespace)
    old_certificate = await read_certificate(control_plane, namespace)

    notes = await helm.apply("upgrade", RELEASE, namespace, SERVING)

    assert "query annotations are on" in notes
    assert "prometheus.queryAnnotations=false" in notes
    assert parse_options(*await read_flags(control_plane, namespace)).sources.query_annotations
    assert await read_certificate(control_plane, namespace) == old_certificate

    await helm.run("rollback", RELEASE, "1", "--namespace", namespace)
    assert await read_flags(control_plane, namespace) == old_flags
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")


@pytest.mark.parametrize("flag", ["--reuse-values", "--reset-then-reuse-values", "--reset-values"])
async def test_upgrade_keeps_the_served_port(
    control_plane: ControlPlane, helm: Helm, namespace: str, flag: str
) -> None:
    await install_old_release(helm, namespace, SERVING, "0.5.0")
    upgrade = ("upgrade", RELEASE, CHART, "--namespace", namespace, flag, "--values", helm.write_values(SERVING))

    await helm.run(*upgrade)
    assert "--metrics-api-bind-address=:6443" in await read_flags(control_plane, namespace)

    await helm.run(*upgrade, "--set=metricsApi.port=10250")
    assert "--metrics-api-bind-address=:10250" in await read_flags(control_plane, namespace)
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")


@pytest.mark.usefixtures("monitoring_crds")
async def test_printed_command_keeps_the_effect_of_replaced_values(
    control_plane: ControlPlane, helm: Helm, namespace: str
) -> None:
    name = f"{RELEASE}-hpa-controller"
    await install_old_release(helm, namespace, REPLACED, "0.5.0")
    old = await list_release_objects(control_plane.admin, RELEASE, namespace)
    with pytest.raises(HelmError, match="these settings were removed") as error:
        await helm.run("upgrade", RELEASE, CHART, "--namespace", namespace, "--reuse-values")

    await run_printed_command(helm, error.value)
    await helm.run("upgrade", RELEASE, CHART, "--namespace", namespace, "--reuse-values")

    new = await list_release_objects(control_plane.admin, RELEASE, namespace)
    old_pod, new_pod = (objects[f"Deployment/{name}"]["spec"]["template"] for objects in (old, new))
    assert sorted(new_pod["spec"]["containers"][0]["args"]) == sorted(old_pod["spec"]["containers"][0]["args"])
    assert new_pod["spec"]["tolerations"] == old_pod["spec"]["tolerations"]
    assert new_pod["metadata"]["annotations"] == old_pod["metadata"]["annotations"], "the rules' checksum is the same"
    assert (
        new[f"ServiceMonitor/{name}"]["spec"]["endpoints"] == old[f"PodMonitor/{name}"]["spec"]["podMetricsEndpoints"]
    )
    health = {"from": [{"namespaceSelector": {}}], "ports": [{"port": "health", "protocol": "TCP"}]}
    assert health in new[f"NetworkPolicy/{name}"]["spec"]["ingress"]
    await helm.run("uninstall", RELEASE, "--namespace", namespace, "--no-hooks")
