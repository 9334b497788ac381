"""Alerts and dashboard queries, tested with promtool and a real Prometheus."""

from __future__ import annotations

import asyncio
import datetime as dt
import json
import re
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
import yaml

from tests.e2e.prometheus.programs import Prometheus
from tests.support import chart
from tests.support.cluster import autoscalers
from tests.support.cluster.metrics_values import Series
from tests.support.cluster.programs import find_program
from tests.support.cluster.waiting import in_background, wait_until
from tests.support.cluster.workload_kinds import DEPLOYMENT

if TYPE_CHECKING:
    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.controller_process import ControllerProcess
    from tests.support.cluster.metrics_server import MetricsServer

CASES = Path(__file__).with_name("alert_cases.yaml")
ALERTS = [rule["alert"] for rule in chart.ALERTS]
# Panels without data while the controller is healthy.
MAY_BE_EMPTY = {"Postponed syncs"}
LONG_AGO = dt.datetime(2020, 1, 1, tzinfo=dt.UTC)
RESTARTS = "hpa_controller_watch_restarts_total"


def promtool(*arguments: str | Path) -> str:
    """Run promtool, assert that it succeeds, and return its output."""
    command = [find_program("promtool"), *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)  # noqa: S603
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_alerts_fire_as_specified(tmp_path: Path) -> None:
    promtool("check", "rules", chart.ALERTS_FILE)
    # promtool compares annotations verbatim. Drop them so that the cases do not depend on wording.
    rules = [rule | {"annotations": {}} for rule in chart.ALERTS]
    (tmp_path / "alerts.yaml").write_text(json.dumps({"groups": [{"name": "alerts", "rules": rules}]}))
    (tmp_path / CASES.name).write_text(CASES.read_text())
    promtool("test", "rules", tmp_path / CASES.name)


def test_every_alert_has_a_firing_and_a_silent_case() -> None:
    cases = yaml.safe_load(CASES.read_text())["tests"]
    covered = {(check["alertname"], bool(check["exp_alerts"])) for case in cases for check in case["alert_rule_test"]}
    assert covered == {(alert, fires) for alert in ALERTS for fires in (True, False)}


def queries() -> list[tuple[str, str]]:
    """Return the panel title and PromQL of each dashboard query, with all HPAs selected."""
    found = []
    for panel in chart.DASHBOARD["panels"]:
        for target in panel.get("targets", ()):
            expression = target["expr"].replace("$__rate_interval", "30s")
            found.append((panel["title"], re.sub(r"\$\w+", ".*", expression)))
    assert len(found) > 20
    return found


async def test_dashboard_queries_return_data(
    control_plane: ControlPlane,
    metrics_server: MetricsServer,
    controller: ControllerProcess,
    namespace: str,
    tmp_path: Path,
) -> None:
    admin = control_plane.admin
    values = metrics_server.values
    values.set_external(namespace, "old", Series("10", timestamp=LONG_AGO))
    values.set_external(namespace, "much", Series("1k"))
    values.set_external(namespace, "swinging", Series("40"))
    for name in ("old", "much", "swinging", "missing"):
        await admin.create(DEPLOYMENT.path(namespace), DEPLOYMENT.manifest(name, 2))
        metric = autoscalers.resource("cpu", averageUtilization=50) if name == "missing" else None
        chosen = metric or autoscalers.external(name, averageValue="10")
        manifest = autoscalers.manifest(name, autoscalers.reference(DEPLOYMENT, name), [chosen])
        await admin.create(autoscalers.path(namespace), manifest)
    address = next(line["address"] for line in controller.logs("listening") if "/metrics" in line["paths"])
    configuration = {
        "global": {"scrape_interval": "1s", "scrape_timeout": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(chart.ALERTS_FILE)],
        "scrape_configs": [
            {"job_name": "hpa-controller", "static_configs": [{"targets": [address]}], "honor_labels": True}
        ],
    }
    log = tmp_path / "prometheus.log"

    async def oscillate_load() -> None:
        for step in range(200):
            values.set_external(namespace, "swinging", Series("80" if step % 2 else "20"))
            await asyncio.sleep(2.0)

    async with (
        in_background(oscillate_load()),
        Prometheus.start(tmp_path, log, json.dumps(configuration)) as prometheus,
    ):
        pending = {(title, expression) for title, expression in queries() if title not in MAY_BE_EMPTY}
        pending = {query for query in pending if RESTARTS not in query[1]}

        async def all_have_data() -> bool:
            for query in list(pending):
                if await prometheus.query(query[1]):
                    pending.discard(query)
            return not pending

        try:
            await wait_until(all_have_data, "all queries to return data", timeout_s=120.0, poll_s=1.0)
        except TimeoutError:
            pytest.fail(f"queries without data: {sorted(pending)}")
        for _, expression in queries():
            await prometheus.query(expression)

        async def has_alerts() -> bool:
            rules = await prometheus.rules()
            active = {rule["name"] for rule in rules if rule["alerts"]}
            assert active >= {"HPAControllerDeadMansSwitch", "HPANotActive", "HPAPinnedAtMax", "HPAMetricsStale"}
            return all(rule["health"] != "unknown" for rule in rules)

        # Prometheus evaluates rules on a separate schedule, so alerts lag behind queries.
        await wait_until(has_alerts, "the alerts to be evaluated", ignoring=(AssertionError,))
        await check_states(prometheus, namespace)


async def check_states(prometheus: Prometheus, namespace: str) -> None:
    """Check that each alert selects the expected HPAs."""
    rules = {rule["name"]: rule for rule in await prometheus.rules()}
    assert set(rules) == set(ALERTS)
    assert {name: rule["health"] for name, rule in rules.items() if rule["health"] != "ok"} == {}
    assert rules["HPAControllerDeadMansSwitch"]["state"] == "firing"
    for name in ("HPAControllerDown", "HPAControllerNoLeader", "HPAForeignWriter", "HPAControllerForbidden"):
        assert rules[name]["state"] == "inactive", name

    def hpas(alert: str) -> set[Any]:
        found = (active["labels"] for active in rules[alert]["alerts"])
        return {labels["hpa_name"] for labels in found if labels["namespace"] == namespace}

    assert rules["HPANotActive"]["state"] == "pending"
    assert hpas("HPANotActive") == {"missing"}
    assert hpas("HPAPinnedAtMax") == {"much"}
    assert hpas("HPAMetricsStale") == {"old"}
