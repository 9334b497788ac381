"""Run every read command as several users over HPAs in known states. All must report that state."""

import asyncio
import json
import re
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
import yaml

from kubectl_hpa.dashboard.page import PENDING
from tests.conformance.side_by_side.runner import BUILTIN, start_cluster
from tests.support.browser import run_dashboard
from tests.support.cli import run_cli
from tests.support.cluster import autoscalers
from tests.support.cluster.aggregation import ServedApi, prepare_served_api
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.kubelet import on_node
from tests.support.cluster.metrics_server import MetricsServer
from tests.support.cluster.metrics_values import Series
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload_kinds import DEPLOYMENT

ADMINISTRATOR = "administrator"
REPLICAS = 4
_OWN_ERRORS = re.compile(".*(?:is forbidden|--lease-namespace|FallbackReason).*")


@dataclass(frozen=True)
class Case:
    """An HPA that stays at `REPLICAS`, and what the commands must say about it.

    Attributes:
        load: The value of its External metric, whose target is 10 per replica, or None if the metric is missing.
        reason: A part of the headline.
        label: The state in the dashboard.
    """

    load: int | None
    limit: str
    reason: str
    label: str
    codes: tuple[str, ...] = ()
    maximum: int = 10


_CASES = {
    "healthy": Case(40, "", "within tolerance", "Steady"),
    "full": Case(48, "max", "and needs 5, but maxReplicas is 4", "At maximum", maximum=4),
    "falling": Case(20, "window", "scale-down window keeps 4", "Stabilizing"),
    "paused": Case(80, "paused", "scaling is paused", "Paused", ("paused",)),
    "guarded": Case(20, "hold", "the data of guarded is incomplete", "Scale-down blocked", ("data-incomplete",)),
    "broken": Case(None, "failed", "external broken has no value", "Metrics failing", ("scaling-inactive",)),
}


async def check_matrix(directory: Path, *, is_builtin: bool, users: Sequence[str], is_shadow: bool = False) -> None:
    """Check the commands under one controller. A user is `ADMINISTRATOR`, or the name of a role in one namespace.

    With `is_shadow`, hpa-controller runs beside the built-in controller, as on a managed cluster.
    """
    cases = dict(_CASES)
    if is_builtin:  # It ignores the annotation, so the commands must warn instead of reporting a pause.
        cases["paused"] = Case(40, "", "within tolerance", "Has warnings", ("ineffective-annotation",))
    controllers = ["clusterrole-aggregation-controller", *([BUILTIN] if is_builtin else [])]

    async with start_cluster(directory, *controllers) as (plane, server), AsyncExitStack() as stack:
        namespace = await create_namespace(plane.admin, "shop")
        for name, case in cases.items():
            await _create_case(plane, server, namespace, name, case)
        address: tuple[str, ...] = ()
        if is_shadow or not is_builtin:
            # The chart lets the controller list Events for its diagnosis. The built-in controller's role does not.
            await plane.kubectl("create", "clusterrolebinding", "matrix", "--clusterrole=view", "--user=matrix")
            own_flags = list_managed_flags(prepare_served_api(plane.files), "http://127.0.0.1:1") if is_shadow else ()
            controller = await stack.enter_async_context(ControllerProcess.start(plane, "matrix", *own_flags))
            await controller.wait_for_syncs(2 * len(cases))
            address = (f"--introspection-address={controller.address('/top')}",)
        await _wait_until_settled(plane, namespace, len(cases))

        for user in users:
            if user == ADMINISTRATOR:
                flags = (f"--kubeconfig={plane.admin_kubeconfig}", f"--namespace={namespace}", *address)
            else:
                flags = (f"--kubeconfig={await create_user(plane, namespace, user)}",)
            await asyncio.to_thread(_check_commands, cases, flags, user)
            await _check_dashboard(cases, flags, user, directory / f"dashboard-{user}.log")


def list_managed_flags(served: ServedApi, prometheus_url: str) -> tuple[str, ...]:
    """Return the flags of an hpa-controller that only serves metrics."""
    return ("--shadow", *served.flags, f"--prometheus-url={prometheus_url}", "--allow-query-annotations")


async def _create_case(plane: ControlPlane, server: MetricsServer, namespace: str, name: str, case: Case) -> None:
    await plane.admin.create(DEPLOYMENT.path(namespace), on_node(DEPLOYMENT.manifest(name, REPLICAS), {}))

    async def is_ready() -> bool:
        deployment = await plane.admin.get(DEPLOYMENT.path(namespace, name))
        return bool(deployment.get("status", {}).get("readyReplicas") == REPLICAS)

    await wait_until(is_ready, f"the pods of {name}")
    if case.load is not None:
        server.values.set_external(namespace, name, Series(str(case.load)))

    metrics = [autoscalers.external(name, averageValue="10")]
    if name == "guarded":
        metrics.append(autoscalers.external("guarded_guard", averageValue="1"))
    behavior = {"scaleDown": {"stabilizationWindowSeconds": 3600}}
    target = autoscalers.reference(DEPLOYMENT, name)
    manifest = autoscalers.manifest(name, target, metrics, maximum=case.maximum, behavior=behavior)
    if name == "paused":
        manifest["metadata"]["annotations"] = {"hpa-controller.io/pause": "{direction: both}"}
    await plane.admin.create(autoscalers.path(namespace), manifest)


async def _wait_until_settled(plane: ControlPlane, namespace: str, count: int) -> None:
    async def has_settled() -> bool:
        hpas = (await plane.admin.get(autoscalers.path(namespace)))["items"]
        return sum("ScalingActive" in autoscalers.conditions(hpa) for hpa in hpas) == count

    await wait_until(has_settled, "a status for every HPA", timeout_s=120)


async def create_user(plane: ControlPlane, namespace: str, role: str) -> Path:
    await plane.kubectl("-n", namespace, "create", "rolebinding", role, f"--clusterrole={role}", f"--user={role}")

    async def is_authorized() -> bool:
        attributes = {"namespace": namespace, "verb": "list", "resource": "pods"}
        review = {"spec": {"user": role, "resourceAttributes": attributes}}
        response = await plane.admin.create("/apis/authorization.k8s.io/v1/subjectaccessreviews", review)
        return bool(response["status"]["allowed"])

    await wait_until(is_authorized, f"the role {role} to apply")
    path = plane.kubeconfig_for(role)
    config = yaml.safe_load(path.read_text())
    config["contexts"][0]["context"]["namespace"] = namespace
    path.write_text(json.dumps(config))
    return path


def _check_remedies(findings: Sequence[Mapping[str, Any]], user: str) -> None:
    """Check that a fix is a request exactly if the user's role rules it out."""
    for finding in findings:
        if not finding["remedy"]:
            continue
        request = "ask someone who may edit namespace shop" if user == "view" else ""
        assert finding["remedy"].startswith(request), finding
        assert finding["remedy"].startswith("ask ") == bool(request), finding


def _check_commands(cases: Mapping[str, Case], flags: Sequence[str], user: str) -> None:
    def run(*arguments: str) -> Any:
        result = run_cli(*arguments, *flags, "--output=json")
        errors = _OWN_ERRORS.findall(result.output + result.errors)
        assert not errors, errors
        assert len(result.errors.splitlines()) <= 1, result
        return json.loads(result.output)

    rows = {row["name"]: row for row in run("top")["rows"]}
    findings = run("doctor")["findings"]
    _check_remedies(findings, user)
    for name, case in cases.items():
        row = rows[name]
        assert (row["replicas"], row["limitedBy"]) == (REPLICAS, case.limit), row
        assert not row["notWritten"], row
        assert row["desired"] in (REPLICAS, None), row
        assert row["current"] == ("" if case.load is None else f"{case.load / REPLICAS:g}"), row
        assert tuple(item["code"] for item in findings if item["about"].endswith(f"/{name}")) == case.codes, findings

        explained = run("explain", name)["syncs"][0]["explained"]
        assert explained["summary"].startswith(f"Kept {REPLICAS} replicas: "), explained
        assert case.reason in explained["summary"], explained
        _check_remedies(explained["causes"], user)
        assert tuple(cause["code"] for cause in explained["causes"]) == case.codes, explained
        assert bool(explained["error"]) == (case.load is None), explained
    assert len(findings) == sum(len(case.codes) for case in cases.values()), findings


async def _check_dashboard(cases: Mapping[str, Case], flags: Sequence[str], user: str, log: Path) -> None:
    async with (
        run_dashboard(log, "dashboard", *flags) as url,
        aiohttp.ClientSession(url.partition("?")[0], raise_for_status=True) as session,
    ):

        async def get_if_complete(path: str) -> str:
            async with session.get(path) as response:
                text = await response.text()
            assert not _OWN_ERRORS.findall(text), path
            return "" if PENDING in text else text

        async def get(path: str) -> str:
            return await wait_until(partial(get_if_complete, path), f"the findings of {path}")

        overview = json.loads(await get("/api/hpas"))
        _check_remedies(overview["findings"], user)
        rows = overview["rows"]
        states = {row["key"].partition("/")[2]: (row["state"], tuple(row["findings"])) for row in rows}
        assert states == {name: (case.label, case.codes) for name, case in cases.items()}
        assert "autoscaling is paused" not in await get("/")
        for row in rows:
            assert cases[row["key"].partition("/")[2]].reason in await get(f"/hpa/{row['key']}")
            detail = json.loads(await get(f"/api/hpas/{row['key']}"))
            _check_remedies([*detail["findings"], *detail["explanation"]["causes"]], user)
    assert "Fallback(" not in await asyncio.to_thread(log.read_text)
