"""The controller's traffic with the lab matches its traffic with kube-apiserver for the same scenario."""

from __future__ import annotations

import dataclasses
import json
import re
import sys
from typing import TYPE_CHECKING, Any

import pytest_asyncio

from controller.lab.apiserver.server import LabServer
from tests.e2e.lab_traffic import traffic
from tests.e2e.lab_traffic.recording_proxy import Exchange, RecordingProxy
from tests.e2e.lab_traffic.scenario import FAILING, HIGH, LOW, LabMetricsValues, Scenario
from tests.support.cluster.aggregation import wait_available
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.kubeconfig import write_kubeconfig
from tests.support.cluster.namespaces import create_namespace, delete_namespace
from tests.support.cluster.roles import CONTROLLERS
from tests.support.cluster.workload_kinds import FLEET, create_custom_kind
from tests.support.trust import create_client_context

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer


@dataclasses.dataclass(frozen=True)
class KnownDifference:
    """An accepted difference between the lab and kube-apiserver."""

    request_line: str
    """A regular expression for the request line."""
    fact: str
    """A regular expression for the differing fact."""
    reason: str

    def covers(self, request_line: str, fact: str) -> bool:
        """Return whether this entry explains the difference."""
        return re.match(self.request_line, request_line) is not None and re.fullmatch(self.fact, fact) is not None


# Matches pod spec fields in watch events.
_POD = r"- response 200 (ADDED|MODIFIED|DELETED) \.spec\."
KNOWN_DIFFERENCES = (
    KnownDifference(
        "GET /version",
        r"- response 200 \.(emulation|minCompatibility)M(ajor|inor): str",
        "the lab reports its version only in gitVersion, major and minor",
    ),
    KnownDifference(
        ".*",
        r"- response .*\.managedFields\[\]\.fields(Type: str|V1: map)",
        "the lab does not track field ownership",
    ),
    KnownDifference(
        r"GET /apis/apps/v1/statefulsets\?",
        r"- response 200 \w+ \.spec\.updateStrategy\.rollingUpdate\.maxUnavailable: int",
        "the lab does not default this field, which autoscaling ignores",
    ),
    KnownDifference(
        r"GET /api/v1/pods\?",
        _POD + r"(containers\[\]\.volumeMounts|volumes)\[\]\..*|" + _POD + "serviceAccount(Name)?: str",
        "the lab has no ServiceAccount admission plugin",
    ),
    KnownDifference(
        r"GET /api/v1/pods\?",
        _POD + r"tolerations\[\]\..*",
        "the lab has no DefaultTolerationSeconds admission plugin",
    ),
    KnownDifference(
        r"GET /api/v1/pods\?",
        _POD + r"(priority: int|preemptionPolicy: str)",
        "the lab has no Priority admission plugin",
    ),
    KnownDifference(
        r"GET /apis/apps/v1/(deployments|replicasets|statefulsets)\?",
        r"- response 200 BOOKMARK \.spec\.(replicas: int|selector: null)",
        "only a bookmark's metadata matters; the rest is Go's zero value",
    ),
    KnownDifference(
        r"GET /apis/e2e\.example\.com/v1$",
        r"- response 200 \.resources\[\]\.storageVersionHash: str",
        "only storage migration uses this field",
    ),
)
SCALED_TARGETS = 4
"""The number of targets that scale in the scenario."""


class Capture:
    """The traffic and HPA statuses recorded against one server."""

    def __init__(self, exchanges: list[Exchange], namespace: str, statuses: dict[str, Any]) -> None:
        self.exchanges = exchanges
        self.namespace = namespace
        self.statuses = statuses


async def capture(plane: ControlPlane, proxy: RecordingProxy, scenario: Scenario, namespace: str, name: str) -> Capture:
    kubeconfig = write_kubeconfig(plane.files.kubeconfigs / name, proxy.url, plane.files.authority.certificate, None)
    async with scenario.start():
        # The Lease name is part of the compared paths.
        lease = "--leader-elect-resource-name=traffic"
        async with ControllerProcess.start(plane, name, lease, kubeconfig=kubeconfig) as controller:
            statuses = await scenario.run(controller)
    return Capture(proxy.exchanges, namespace, statuses)


async def capture_api_server(plane: ControlPlane, server: MetricsServer, namespace: str) -> Capture:
    credential = plane.credential_for("traffic-real", [CONTROLLERS])
    context = create_client_context(plane.files.authority.certificate)
    context.load_cert_chain(credential.certificate, credential.key)
    async with RecordingProxy.start(plane.url, context) as proxy:
        scenario = Scenario(plane.admin, server.values, namespace)
        return await capture(plane, proxy, scenario, namespace, "traffic-real")


async def capture_lab(plane: ControlPlane) -> Capture:
    async with LabServer() as lab, RecordingProxy.start(lab.url) as proxy:
        client = plane.client(None, lab.url)
        await create_custom_kind(client, FLEET)
        namespace = await create_namespace(client, "e2e")
        scenario = Scenario(client, LabMetricsValues(lab.cluster.metrics), namespace)
        return await capture(plane, proxy, scenario, namespace, "traffic-lab")


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def both(
    control_plane: ControlPlane,
    controller_rbac: None,  # noqa: ARG001  # fixture dependency
    registered_metrics_server: MetricsServer,
) -> AsyncIterator[tuple[Capture, Capture]]:
    """Run the scenario against kube-apiserver and then against the lab."""
    await control_plane.ensure_running()
    await wait_available(control_plane.admin)
    namespace = await create_namespace(control_plane.admin, "e2e")
    try:
        real = await capture_api_server(control_plane, registered_metrics_server, namespace)
    finally:
        registered_metrics_server.values.clear(namespace)
        await delete_namespace(control_plane.admin, namespace)
    yield real, await capture_lab(control_plane)


def test_request_and_response_shapes_match(both: tuple[Capture, Capture]) -> None:
    found = traffic.differences(*(traffic.summarize(capture.exchanges, capture.namespace) for capture in both))
    unused = set(KNOWN_DIFFERENCES)
    unexpected: dict[str, list[str]] = {}
    for request_line, facts in sorted(found.items()):
        for fact in sorted(facts):
            known = [item for item in KNOWN_DIFFERENCES if item.covers(request_line, fact)]
            unused.difference_update(known)
            if not known:
                unexpected.setdefault(request_line, []).append(fact)
    sys.stdout.write(
        json.dumps({request_line: sorted(facts) for request_line, facts in sorted(found.items())}, indent=1)
    )
    assert not unexpected, f"missing from the lab (-) or only in the lab (+): {json.dumps(unexpected, indent=1)}"
    assert not unused, "remove obsolete entries from KNOWN_DIFFERENCES"


def test_request_order_matches(both: tuple[Capture, Capture]) -> None:
    real, lab = (traffic.sequences(capture.exchanges, capture.namespace) for capture in both)
    found = {path: (real.get(path), steps) for path, steps in lab.items()}
    assert {path: item for path, item in found.items() if item[0] != item[1]} == {}, "(kube-apiserver, lab)"
    assert lab.keys() == real.keys()
    # The scenario must include the failure cases.
    gone = "/apis/apps/v1/namespaces/{namespace}/deployments/gone/scale"
    assert real[gone] == ["GET 404"]
    assert real["/apis/gadgets.example.com"] == ["GET 404"]
    assert real["/api/v1/namespaces/{namespace}/events/gone.{id}"] == ["PATCH 200"]


def test_scale_updates_match(both: tuple[Capture, Capture]) -> None:
    real, lab = (traffic.scale_writes(capture.exchanges, capture.namespace) for capture in both)
    assert lab == real
    assert list(real.values()) == [[HIGH, LOW]] * SCALED_TARGETS


def test_statuses_and_events_match(both: tuple[Capture, Capture]) -> None:
    real, lab = both
    assert lab.statuses == real.statuses
    assert real.statuses.keys() == {"high", "low"}
    events, events_of_lab = (traffic.events(capture.exchanges, capture.namespace) for capture in both)
    assert events_of_lab == events
    assert len([event for event in events if event[2] == "SuccessfulRescale"]) == 2 * SCALED_TARGETS
    assert {event[0] for event in events if event[1] == "Warning"} == FAILING.keys()
