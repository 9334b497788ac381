"""`metrics` and `create` against the lab. The end-to-end tests cover the label layouts."""

import asyncio
import json
import os
import re
import shlex
from pathlib import Path

import aiohttp
import pytest
import yaml

import lab
from controller.api.annotations import ANNOTATION
from controller.metrics.prometheus.promql.queries import WAYS_OUT
from lab.scenario import load_scenario
from tests.support.cli import Result, run_cli
from tests.support.cluster import autoscalers
from tests.support.lab.clock import run_in_virtual_time, stop_time
from tests.support.lab.harness import Harness, start_lab

SHOP = Path(lab.__file__).parent / "scenarios" / "shop.yaml"
CREATE = "create deployment/checkout --max 10"
REQUESTS = f"{CREATE} --metric http_requests_total"


async def run(harness: Harness, command: str, *, is_interactive: bool = False) -> Result:
    return await asyncio.to_thread(
        run_cli, *shlex.split(command), "-n=shop", f"--kubeconfig={harness.lab.kubeconfig}", errors_tty=is_interactive
    )


def read_text(result: Result) -> str:
    """Return both streams without their line breaks."""
    return " ".join((result.output + result.errors).split())


def read_values(result: Result) -> dict[str, str]:
    """Return the queries of the printed values snippet, which has an empty line on each side."""
    _, snippet, _ = result.errors.split("\n\n")
    return dict(yaml.safe_load(snippet)["prometheus"]["queries"]["shop"])


def test_value_target_on_a_total_gets_a_warning() -> None:
    total = f"""{CREATE} --target 50 --dry-run --query 'sum(rate(http_requests_total{{pod=~"checkout-.*"}}[1m]))'"""

    async def main() -> None:
        async with start_lab(load_scenario(SHOP)) as harness:
            await asyncio.sleep(77)
            result = await run(harness, f"{total} --target-type Value")
            assert result.code == 0, result
            output = " ".join(result.output.split())
            for text in ("in total", "2 now, 10 with this HPA (it runs to maxReplicas)", "to get a Pods metric"):
                assert text in output
            assert "AverageValue" in (await run(harness, f"{total} --target-type Value --force")).output
            (await run(harness, f"{total} --force")).assert_error(2, "Value only if more pods lower it")

    run_in_virtual_time(main)


def test_only_a_correct_and_confirmed_hpa_is_created() -> None:
    async def main() -> None:
        async with start_lab(load_scenario(SHOP)) as harness:
            await asyncio.sleep(47)
            listed, *others = json.loads((await run(harness, "metrics deploy/checkout -o json")).output)["metrics"]
            assert others[0]["series"] == "queue_messages_ready"
            assert "another workload" in others[-1]["otherPods"]
            assert (listed["series"], listed["type"], round(listed["perPod"] * 2)) == (
                "http_requests_total",
                "Pods",
                115,
            )
            for command, code, reason in (
                (f"{CREATE} --target 20 --metric http_request", 1, "--metric http_requests_total"),
                (f"""{CREATE} --target 20 --metric 'http_requests_total{{a="b"}}'""", 1, "label a"),
                (f"{CREATE} --target 20 --metric sum(a)", 2, "--query"),
                (f"{CREATE} --target 20 --query sum(", 2, "invalid PromQL"),
                (f"{CREATE} --target 20 --dry-run --query 'sum by (pod) (http_requests_total)'", 0, "without rate()"),
                (
                    f"{CREATE} --target 20 --dry-run --query sum(rate(http_requests_total[1m]))",
                    0,
                    "pods of other workloads",
                ),
                (f"{CREATE} --target 20 --dry-run --query sum(later)", 0, "until the query has a value"),
                (f"{CREATE} --target 20 --dry-run --query sum(queue_messages_ready)/0", 0, "NaN or infinity"),
                (f"{REQUESTS} --target 500", 1, "down from 2 to 1"),
                (f"{REQUESTS} --target 20 --min 11", 2, "--min 11"),
            ):
                result = await run(harness, command)
                assert (result.code, reason in read_text(result)) == (code, True), result
            average = """--query 'avg(rate(http_requests_total{pod=~"checkout-.*"}[1m]))'"""
            result = await run(harness, f"{CREATE} --target 20 --cpu 70% {average} --dry-run -o yaml")
            entry, cpu, _hold = yaml.safe_load(result.output)["spec"]["metrics"]
            assert (entry["object"]["target"]["type"], cpu["resource"]["target"]["averageUtilization"]) == (
                "Value",
                70,
            )
            assert "checkout" not in harness.replicas()

            result = await run(harness, f"{REQUESTS} --target 20")
            assert (result.code, "2 now, 6 with this HPA" in result.output) == (0, True), result
            [name] = re.findall(r"Metric: +(http_requests_per_second_\w{8}) ", result.output)
            assert "-999/1" in result.output
            await harness.wait_for_replicas(checkout=6)
            (await run(harness, f"{REQUESTS} --target 20 --name second")).assert_error(1, "already scales")

            replace = f"create --dry-run -o yaml deploy checkout --replace-metric {name}"
            forced = "--query 'sum(jobs{a=\"b\"})' --target-type Value --force"
            result = await run(harness, f"{replace} {forced}")
            assert "from AverageValue to Value" in " ".join(result.errors.split())
            spec = yaml.safe_load(result.output)["spec"]
            assert (spec["maxReplicas"], spec["metrics"][0]["object"]["target"]) == (
                10,
                {"type": "Value", "value": "20"},
            )
            result = await run(harness, f"{replace} --query 'count_values(\"a\", b)' --target-type Value --force")
            result.assert_error(2, "count_values")

    run_in_virtual_time(main)


def test_replacement_neither_changes_a_query_in_use_nor_strands_the_workload_at_zero() -> None:
    def force(matchers: str) -> str:
        return f"--query 'sum(jobs{{{matchers}}})' --target-type AverageValue --force --dry-run -o json"

    async def main() -> None:
        async with start_lab(load_scenario(SHOP)) as harness:
            await asyncio.sleep(47)
            result = await run(harness, f"{CREATE} --target 20 --min 0 " + force('namespace="mq"'))
            assert (result.code, WAYS_OUT in read_text(result)) == (0, True), result
            manifest = json.loads(result.output)
            name = manifest["spec"]["metrics"][0]["object"]["metric"]["name"]
            assert read_values(result) == {name: 'sum(jobs{namespace="mq"})'}
            harness.lab.cluster.create("horizontalpodautoscalers.autoscaling", manifest)

            # Like a developer, this command cannot see the chart value that the HPA reads.
            replace = f"create deployment/checkout --replace-metric {name}"
            result = await run(harness, f"{replace} " + force('namespace="mq",state="failed"'))
            assert name not in read_values(result)

            result = await run(harness, f"{replace} --metric http_requests_total")
            assert (result.code, "raise the HPA's minReplicas first" in result.errors) == (1, True), result

            harness.lab.cluster.set_replicas("deployments.apps", "checkout", 0, "shop")
            result = await run(
                harness, f"{replace} --metric queue_messages_ready --absent-as-zero=false --dry-run --yes"
            )
            assert (result.code, "Replicas: 0 now" in result.output) == (0, True), result

    run_in_virtual_time(main)


def test_answers_in_a_terminal_give_the_manifest_of_the_printed_command(monkeypatch: pytest.MonkeyPatch) -> None:
    command = f"""{CREATE} --target 20 --cpu 500 --query 'avg(queue_messages_ready)' --dry-run -o yaml"""

    async def main() -> None:
        async with start_lab(load_scenario(SHOP)) as harness:
            await asyncio.sleep(47)
            unanswered = await run(harness, command)
            assert (unanswered.code, unanswered.output) == (1, "")
            answered = await run(harness, command, is_interactive=True)
            assert (answered.code, answered.errors.count("Choose 1-2")) == (0, 2), answered
            assert re.search(r"2: it is a level.* which asks for \d+ replica", read_text(answered))
            repeated = await run(harness, answered.errors.splitlines()[-1].removeprefix("  kubectl hpa "))
            assert (repeated.code, repeated.output) == (0, answered.output)
            assert "type: Value" in repeated.output

    keyboard_fd, stdin_fd = os.openpty()
    with os.fdopen(keyboard_fd, "wb", buffering=0) as keyboard, os.fdopen(stdin_fd) as stdin:
        monkeypatch.setattr("sys.stdin", stdin)
        keyboard.write(b"no number\n2\n\x04")
        run_in_virtual_time(main)


def test_trusted_namespace_gets_the_annotation_and_no_hold_gets_the_plain_query() -> None:
    async def read_queries(harness: Harness, command: str) -> list[str]:
        result = await run(harness, f"{command} --target 20 --yes -o json")
        assert (result.code, "built-in" in result.errors) == (0, False), result
        return list(yaml.safe_load(json.loads(result.output)["metadata"]["annotations"][ANNOTATION]).values())

    async def main() -> None:
        async with start_lab(load_scenario(SHOP), "--query-trusted-namespaces=shop") as harness:
            await asyncio.sleep(47)
            plain = await read_queries(harness, f"{REQUESTS} --hold=false --dry-run")
            assert plain == ["sum by (pod) (rate(http_requests_total[12s]))"]
            query = 'sum(queue_messages_ready{namespace=~"shop|mq"})'
            assert (await read_queries(harness, f"{CREATE} --query '{query}'"))[0] == query

    run_in_virtual_time(main)


def test_obstacle_is_reported_before_any_question() -> None:
    command = f"{CREATE} --target 20 --query 'avg(queue_messages_ready{{namespace=\"mq\"}})'"

    async def main() -> None:
        async with start_lab(load_scenario(SHOP)) as harness:
            await asyncio.sleep(47)
            refused = await run(harness, command)
            assert (refused.code, WAYS_OUT in refused.errors, "Try:" in refused.errors) == (1, True, False), refused
            text = read_text(await run(harness, f"{command} --dry-run"))
            assert text.index(WAYS_OUT) < text.index("Try:")

    run_in_virtual_time(main)


def test_create_says_what_to_enable() -> None:
    async def main() -> None:
        for flag, reason in (
            ("--shadow", "metricsApi.enabled"),
            ("--allow-query-annotations=false", "an administrator must add the query"),
        ):
            async with start_lab(load_scenario(SHOP), flag) as harness:
                await asyncio.sleep(47)
                result = await run(harness, f"{REQUESTS} --target 20")
                assert (result.code, reason in result.errors) == (1, True), result
                assert "checkout" not in harness.replicas()

    run_in_virtual_time(main)


def test_create_offers_both_setups_while_the_built_in_controller_writes() -> None:
    async def main() -> None:
        async with (
            start_lab(load_scenario(SHOP), "--foreign-writer-silence-periods=100") as harness,
            aiohttp.ClientSession(raise_for_status=True) as session,
        ):
            await asyncio.sleep(47)
            url = harness.lab.server.url + autoscalers.path("shop", "web")
            hpa = await (await session.get(url)).json()
            hpa["status"]["desiredReplicas"] += 1
            await session.put(f"{url}/status", params={"fieldManager": "kube-controller-manager"}, json=hpa)
            await asyncio.sleep(30)

            result = await run(harness, f"{REQUESTS} --target 20")
            assert result.code == 1, result
            assert "--controllers" in result.errors
            assert "metricsApi.enabled" in result.errors
            assert "checkout" not in harness.replicas()

    run_in_virtual_time(main)


def test_recreated_hpa_has_no_decision_before_its_first_sync() -> None:
    async def main() -> None:
        # Before 1.37, a new HPA waits for one sync period.
        flags = ("--emulated-version=1.34", "--horizontal-pod-autoscaler-sync-period=30s")
        async with (
            start_lab(load_scenario(SHOP), *flags) as harness,
            aiohttp.ClientSession(raise_for_status=True) as session,
        ):
            await asyncio.sleep(47)
            assert (await run(harness, f"{REQUESTS} --target 20")).code == 0
            await asyncio.sleep(35)
            assert "(target 20)" in read_text(await run(harness, "explain checkout"))

            with stop_time():
                await session.delete(harness.lab.server.url + autoscalers.path("shop", "checkout"))
                assert (await run(harness, f"{REQUESTS} --target 7")).code == 0
                explained = await run(harness, "explain checkout")
            assert explained.code == 0
            assert "(target 20)" not in read_text(explained)

    run_in_virtual_time(main)


def test_command_that_doctor_prints_repairs_the_hpa() -> None:
    metric = autoscalers.pods("http_requests_total", averageValue="20")
    hpa = autoscalers.manifest("front", {"apiVersion": "apps/v1", "kind": "Deployment", "name": "checkout"}, [metric])

    async def main() -> None:
        async with start_lab(load_scenario(SHOP)) as harness, aiohttp.ClientSession(raise_for_status=True) as session:
            await session.post(harness.lab.server.url + autoscalers.path("shop"), json=hpa)
            await asyncio.sleep(77)
            for command in ("doctor", "explain"):
                result = await run(harness, f"{command} front")
                assert read_text(result).count("no query or rule provides it") == 1, result
                assert "asks for 6 replicas (now 2)" in read_text(result)

            [printed] = re.findall("^ +kubectl hpa (create .*)", result.output, re.MULTILINE)
            manifest = yaml.safe_load((await run(harness, f"{printed} --dry-run -o yaml")).output)
            assert manifest["metadata"].keys() == {"name", "namespace", "annotations"}
            assert (await run(harness, printed)).code == 0
            await harness.wait_for_replicas(front=6)
            await asyncio.sleep(47)
            text = read_text(await run(harness, "doctor front"))
            assert "http_requests_per_second per pod is" in text
            assert re.search(r"Warning events in the last hour: [^:]* ago[^:]*: FailedGetPodsMetric", text), text
            assert "FailedComputeMetricsReplicas" not in text
            again = "create deploy/checkout --metric http_requests_total --replace-metric http_requests_per_second"
            assert (await run(harness, f"{again} --dry-run")).code == 0

    run_in_virtual_time(main)
