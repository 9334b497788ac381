"""The recent changes of a replica count come from several records, and each change is listed once."""

from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from controller.api.events import PostedEvent
from controller.tools.diagnosis.details import MetricDetails, QueryDetails
from controller.tools.diagnosis.snapshot import Workload
from controller.tools.doctor.changes import add_values, list_changes
from controller.tools.explain.history import merge_events
from tests.support import builders as b


def event(reason: str, message: str, at_s: int) -> PostedEvent:
    return PostedEvent("Normal", reason, message, 1, b.wall_ns(at_s), b.wall_ns(at_s))


def step(name: str, old: int, new: int, at_s: int) -> PostedEvent:
    return event("ScalingReplicaSet", f"Scaled up replica set {name} from {old} to {new}", at_s)


@given(st.lists(st.tuples(st.sampled_from(["HPA", "KEDA", ""]), st.integers(1, 4), st.integers(3, 60)), max_size=8))
def test_each_change_is_listed_once_with_its_actor(moves: list[tuple[str, int, int]]) -> None:
    expected = []
    events = []
    old = at_s = 0
    for actor, new, delay_s in moves:
        if new == old:
            continue
        at_s += delay_s
        if actor == "HPA":
            events.append(event("SuccessfulRescale", f"New size: {new}; reason: cpu above target", at_s))
        elif actor == "KEDA":
            events.append(event("KEDAScaleTargetActivated", f"Scaled Deployment shop/web from {old} to {new}", at_s))
        events.append(step("web-a", old, new, at_s + 1))
        expected.append((actor, old, new))
        old = new

    changes = list_changes(merge_events((), events), events, Workload())
    assert [(item.actor, item.old, item.new) for item in changes] == expected[-5:]


@given(st.lists(st.integers(3, 9), min_size=1, max_size=4, unique=True), st.integers(0, 400))
def test_changes_before_a_rollout_do_not_hide_its_reset(counts: list[int], gap_s: int) -> None:
    moves = list(pairwise([0, *counts]))
    events = [step("old", old, new, index * gap_s) for index, (old, new) in enumerate(moves)]
    start_s = len(moves) * gap_s
    events += [step("old", counts[-1], 2, start_s), step("new", 0, 1, start_s), step("old", 2, 1, start_s + 9)]

    *earlier, rollout = list_changes((), events, Workload())

    assert [(item.old, item.new) for item in earlier] == moves
    assert rollout.reason.endswith(f"from {counts[-1]} to 2")


def test_rollout_is_one_row_and_the_field_manager_gets_the_present_count() -> None:
    events = [step("new", 0, 1, 0), step("old", 2, 1, 9), step("new", 1, 2, 9), step("new", 2, 7, 900)]
    changes = list_changes((), events, Workload(writer="helm", scale=b.scale(7)))
    assert [(item.actor, item.new) for item in changes] == [("rollout", None), ("helm", 7)]


def test_values_around_a_change_come_from_the_query() -> None:
    changes = list_changes((), [step("a", 1, 2, 10), step("a", 2, 4, 70)], Workload())
    history = [(b.wall_ns(30 * index) / 1e9, value) for index, value in enumerate((40.0, 30.0, 20.0, 10.0))]
    add_values(changes, MetricDetails("load", "Pods", "", "", "", queries=[QueryDetails("", "", history=history)]))
    assert [(item.before, item.after) for item in changes] == [("40", "20"), ("20", "10")]
