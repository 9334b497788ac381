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
from tests.e2e.lab_traffic.scenario import FAILING, HIGH, LOW, FeedingValues, Story
from tests.support.cluster.aggregation import wait_available
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.kubeconfig import write_kubeconfig
from tests.support.cluster.namespaces import create_namespace, delete_namespace
from tests.support.cluster.roles import CONTROLLERS
from tests.support.cluster.workload_kinds import FLEET, create_custom_kind
from tests.support.trust import trusting

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer


@dataclasses.dataclass(frozen=True)
class Known:
    """An accepted difference between the lab and kube-apiserver."""

    asked: str
    """A regular expression for the request line."""
    fact: str
    """A regular expression for the differing fact."""
    reason: str

    def covers(self, asked: str, fact: str) -> bool:
        """Return whether this entry explains the difference."""
        return re.match(self.asked, asked) is not None and re.fullmatch(self.fact, fact) is not None


# Matches pod spec fields in watch events.
_POD = r"- response 200 (ADDED|MODIFIED|DELETED) \.spec\."
KNOWN_DIFFERENCES = (
    Known(
        r"GET /api/v1/pods\?",
        _POD + r"(containers\[\]\.volumeMounts|volumes)\[\]\..*|" + _POD + "serviceAccount(Name)?: str",
        "the lab has no ServiceAccount admission plugin",
    ),
    Known(
        r"GET /api/v1/pods\?",
        _POD + r"tolerations\[\]\..*",
        "the lab has no DefaultTolerationSeconds admission plugin",
    ),
    Known(
        r"GET /api/v1/pods\?",
        _POD + r"(priority: int|preemptionPolicy: str)",
        "the lab has no Priority admission plugin",
    ),
    Known(
        r"GET /apis/apps/v1/(deployments|replicasets|statefulsets)\?",
        r"- response 200 BOOKMARK \.spec\.(replicas: int|selector: null)",
        "only a bookmark's metadata matters; the rest is Go's zero value",
    ),
    Known(
        r"GET /apis/e2e\.example\.com/v1$",
        r"- response 200 \.resources\[\]\.storageVersionHash: str",
        "only storage migration uses this field",
    ),
)
FOLLOWED = 4
"""The number of targets that scale in the scenario."""


class Told:
    """The traffic and HPA statuses recorded against one server."""

    def __init__(self, exchanges: list[Exchange], namespace: str, statuses: dict[str, Any]) -> None:
        self.exchanges = exchanges
        self.namespace = namespace
        self.statuses = statuses


async def told(plane: ControlPlane, proxy: RecordingProxy, story: Story, namespace: str, name: str) -> Told:
    kubeconfig = write_kubeconfig(plane.files.kubeconfigs / name, proxy.url, plane.files.authority.certificate, None)
    async with story.begun():
        # The Lease name is part of the compared paths.
        lease = "--leader-elect-resource-name=traffic"
        async with ControllerProcess.start(plane, name, lease, kubeconfig=kubeconfig) as controller:
            statuses = await story.played(controller)
    return Told(proxy.exchanges, namespace, statuses)


async def before_the_real_one(plane: ControlPlane, server: MetricsServer, namespace: str) -> Told:
    credential = plane.credential_for("traffic-real", [CONTROLLERS])
    context = trusting(plane.files.authority.certificate)
    context.load_cert_chain(credential.certificate, credential.key)
    async with RecordingProxy.start(plane.url, context) as proxy:
        story = Story(plane.admin, server.values, namespace)
        return await told(plane, proxy, story, namespace, "traffic-real")


async def before_the_lab(plane: ControlPlane) -> Told:
    async with LabServer() as lab, RecordingProxy.start(lab.url) as proxy:
        client = plane.client(None, lab.url)
        await create_custom_kind(client, FLEET)
        namespace = await create_namespace(client, "e2e")
        story = Story(client, FeedingValues(lab.cluster.metrics), namespace)
        return await told(plane, proxy, story, namespace, "traffic-lab")


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def both(
    control_plane: ControlPlane,
    controller_rbac: None,  # noqa: ARG001  # fixture dependency
    registered_metrics_server: MetricsServer,
) -> AsyncIterator[tuple[Told, Told]]:
    """Run the scenario against kube-apiserver and then against the lab."""
    await control_plane.ensure_running()
    await wait_available(control_plane.admin)
    namespace = await create_namespace(control_plane.admin, "e2e")
    try:
        real = await before_the_real_one(control_plane, registered_metrics_server, namespace)
    finally:
        registered_metrics_server.values.clear(namespace)
        await delete_namespace(control_plane.admin, namespace)
    yield real, await before_the_lab(control_plane)


def test_request_and_response_shapes_match(both: tuple[Told, Told]) -> None:
    found = traffic.differences(*(traffic.talk(told.exchanges, told.namespace) for told in both))
    unused = set(KNOWN_DIFFERENCES)
    unexpected: dict[str, list[str]] = {}
    for asked, facts in sorted(found.items()):
        for fact in sorted(facts):
            known = [each for each in KNOWN_DIFFERENCES if each.covers(asked, fact)]
            unused.difference_update(known)
            if not known:
                unexpected.setdefault(asked, []).append(fact)
    sys.stdout.write(json.dumps({asked: sorted(facts) for asked, facts in sorted(found.items())}, indent=1))
    assert not unexpected, f"missing from the lab (-) or only in the lab (+): {json.dumps(unexpected, indent=1)}"
    assert not unused, "remove obsolete entries from KNOWN_DIFFERENCES"


def test_request_order_matches(both: tuple[Told, Told]) -> None:
    real, lab = (traffic.sequences(told.exchanges, told.namespace) for told in both)
    found = {path: (real.get(path), steps) for path, steps in lab.items()}
    assert {path: each for path, each in found.items() if each[0] != each[1]} == {}, "(kube-apiserver, lab)"
    assert lab.keys() == real.keys()
    # The scenario must include the failure cases.
    gone = "/apis/apps/v1/namespaces/{namespace}/deployments/gone/scale"
    assert real[gone] == ["GET 404"]
    assert real["/apis/gadgets.example.com"] == ["GET 404"]
    assert real["/api/v1/namespaces/{namespace}/events/gone.{id}"] == ["PATCH 200"]


def test_scale_updates_match(both: tuple[Told, Told]) -> None:
    real, lab = (traffic.scale_writes(told.exchanges, told.namespace) for told in both)
    assert lab == real
    assert list(real.values()) == [[HIGH, LOW]] * FOLLOWED


def test_statuses_and_events_match(both: tuple[Told, Told]) -> None:
    real, lab = both
    assert lab.statuses == real.statuses
    assert real.statuses.keys() == {"high", "low"}
    events, events_of_lab = (traffic.events(told.exchanges, told.namespace) for told in both)
    assert events_of_lab == events
    assert len([event for event in events if event[2] == "SuccessfulRescale"]) == 2 * FOLLOWED
    assert {event[0] for event in events if event[1] == "Warning"} == FAILING.keys()
