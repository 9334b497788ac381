"""The lifecycle of simulated pods."""

from controller.api.observed import PodRequests
from tests.support.simulation.meter import SimulatedPods

SECOND_NS = 10**9
REQUESTS = PodRequests(())
START_NS = 1_000 * SECOND_NS


def test_pods_are_ready_after_their_start_up() -> None:
    workload = SimulatedPods(REQUESTS, 2, 30 * SECOND_NS, START_NS)
    workload.scale(5, 100 * SECOND_NS)
    assert [workload.ready(t_ns) for t_ns in (0, 100 * SECOND_NS, 130 * SECOND_NS - 1, 130 * SECOND_NS)] == [2, 2, 2, 5]
    assert workload.replicas == 5


def test_initial_pods_have_been_ready_for_an_hour() -> None:
    start_up_ns = 5_400 * SECOND_NS
    [pod] = SimulatedPods(REQUESTS, 1, start_up_ns, 0).pods(0)
    assert pod.ready is not None
    assert (pod.ready.status, pod.ready.since_ns) == ("True", -3_600 * SECOND_NS)
    assert pod.started_ns == -3_600 * SECOND_NS - start_up_ns


def test_scale_down_removes_newest_pods() -> None:
    workload = SimulatedPods(REQUESTS, 2, 30 * SECOND_NS, START_NS)
    workload.scale(4, 100 * SECOND_NS)
    workload.scale(5, 120 * SECOND_NS)
    workload.scale(3, 135 * SECOND_NS)
    assert workload.ready(135 * SECOND_NS) == 3
    workload.scale(4, 140 * SECOND_NS)
    assert workload.names[-1] == "pod-0000006", "a name is never used again"


def test_observed_pods_have_timestamps_and_requests() -> None:
    workload = SimulatedPods(REQUESTS, 1, 30 * SECOND_NS, START_NS)
    workload.scale(2, 100 * SECOND_NS)
    old, new = workload.pods(110 * SECOND_NS)
    assert (old.phase, old.ready and old.ready.status) == ("Running", "True")
    assert new.started_ns == START_NS + 100 * SECOND_NS
    assert new.ready is not None
    assert (new.ready.status, new.ready.since_ns) == ("False", new.started_ns)
    _, later = workload.pods(130 * SECOND_NS)
    assert later.ready is not None
    assert (later.ready.status, later.ready.since_ns) == ("True", START_NS + 130 * SECOND_NS)
    assert new.requests is REQUESTS
