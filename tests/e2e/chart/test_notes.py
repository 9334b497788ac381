"""Helm's notes print only the steps that fit the chosen set-up."""

from pathlib import Path
from typing import Any

import pytest

from tests.e2e.chart.releases import Helm
from tests.support.chart import CHART


async def render_notes(home: Path, values: dict[str, Any]) -> str:
    """Return the notes. Only Helm 4 renders them without a cluster."""
    helm = Helm(home / "no-kubeconfig", home, major=4)
    flags = ("--namespace=tools", "--dry-run=client", "--values", helm.write_values(values))
    output = await helm.run("install", "team", CHART, *flags)
    return output.partition("\nNOTES:")[2]


async def test_namespaced_release_warns_about_other_namespaces(tmp_path: Path) -> None:
    notes = await render_notes(tmp_path, {"namespaces": ["shop"]})
    assert "Disabling that controller stops autoscaling" in notes
    assert "kubectl hpa doctor -n shop --lease-namespace tools --lease-name team-hpa-controller" in notes


@pytest.mark.parametrize("is_served", [False, True])
async def test_create_is_offered_only_with_the_custom_api(tmp_path: Path, *, is_served: bool) -> None:
    api = {"enabled": True, "custom": is_served}
    values = {"shadow": True, "prometheus": {"url": "http://prometheus:9090"}, "metricsApi": api}
    notes = await render_notes(tmp_path, values)
    assert ("kubectl hpa create" in notes) == is_served
