"""A drop in replicas is reported only if neither a rescale nor a rollout explains it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from controller.api.events import PostedEvent
from controller.tools.diagnosis.ecosystem import find_origin
from controller.tools.diagnosis.reports import find_removed_first
from controller.tools.diagnosis.snapshot import Workload
from controller.tools.diagnosis.writes import check_dropped
from tests.support import builders as b
from tests.unit.tools.diagnosis.test_chain import event

RESTORED = event("New size: 6; reason: cpu above target", 1, -40, -40)


def step(name: str, old: int, new: int) -> PostedEvent:
    return event(f"Scaled {'up' if new > old else 'down'} replica set {name} from {old} to {new}", 1, -60, -60)


def list_drops(workload: Workload) -> list[str]:
    return [item.text for item in check_dropped(b.hpa(), workload, b.wall_ns(0), [])]


@pytest.mark.parametrize("counts", ["from 6 to 2", "to 2 from 6"])
def test_reset_is_reported_after_the_hpa_restored_the_count(counts: str) -> None:
    scalings = (event(f"Scaled down replica set a {counts}", 1, -60, -60), step("b", 0, 1), step("a", 2, 1))
    [text] = list_drops(Workload(rescales=(RESTORED,), scalings=scalings))
    assert "from 6 to 2 replicas" in text


@pytest.mark.parametrize(("writer", "replicas", "count"), [("helm", 2, 1), ("helm", 6, 0), ("", 2, 0), ("keda", 2, 0)])
def test_present_drop_needs_another_writer(writer: str, replicas: int, count: int) -> None:
    assert len(list_drops(Workload(rescales=(RESTORED,), writer=writer, scale=b.scale(replicas)))) == count


@pytest.mark.parametrize(
    "other",
    [event("New size: 2; reason: All metrics below target", 1, -61, -61), event(RESTORED.message, 30, -900, -200)],
)
def test_rescale_that_is_known_or_may_be_lost_explains_a_drop(other: PostedEvent) -> None:
    assert not list_drops(Workload(rescales=(other, RESTORED), scalings=(step("a", 6, 2),)))


@given(st.integers(2, 30), st.integers(0, 5), st.integers(1, 5))
def test_rollout_is_no_drop(replicas: int, surge: int, unavailable: int) -> None:
    old = replicas
    new = 0
    scalings = []
    for _ in range(replicas):
        if added := min(replicas - new, replicas + surge - old - new):
            scalings.append(step("new", new, new + added))
            new += added
        if removed := min(old, old + new - replicas + unavailable):
            scalings.append(step("old", old, old - removed))
            old -= removed
    raw = {"spec": {"strategy": {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}}}
    assert not list_drops(
        Workload(rescales=(RESTORED,), scalings=tuple(scalings), removed_first=find_removed_first(raw))
    )


@given(st.lists(st.tuples(st.integers(2, 6), st.booleans()), max_size=12))
def test_rescales_alone_prove_only_real_drops(steps: list[tuple[int, bool]]) -> None:
    replicas = 1
    has_dropped = False
    times_s: dict[str, list[int]] = {}
    for at_s, (size, is_reset) in enumerate(steps, -100):
        if is_reset and size < replicas:
            has_dropped = True
        elif size != replicas:
            side = "above" if size > replicas else "below"
            times_s.setdefault(f"New size: {size}; reason: cpu {side} target", []).append(at_s)
        replicas = size
    rescales = tuple(event(message, len(seen), seen[0], seen[-1]) for message, seen in times_s.items())
    assert has_dropped or not list_drops(Workload(rescales=rescales))


@pytest.mark.parametrize(
    ("first_s", "label", "count"), [(-500, "app", 1), (-5000, "app", 0), (-500, "scaledobject.keda.sh/name", 0)]
)
def test_repeated_scale_up_is_a_drop_unless_events_expired_or_keda_scales(first_s: int, label: str, count: int) -> None:
    rescales = (event(RESTORED.message, 2, first_s, -40),)
    assert len(list_drops(Workload(rescales=rescales, hpa_metadata={"labels": {label: "web"}}))) == count


def test_operator_that_owns_the_hpa_is_not_told_to_enable_autoscaling() -> None:
    metadata = {"ownerReferences": [{"kind": "Cluster", "name": "db", "controller": True}]}
    rescales = (event(RESTORED.message, 2, -500, -40),)
    workload = Workload(rescales=rescales, hpa_metadata=metadata, origin=find_origin(metadata))
    [finding] = check_dropped(b.hpa(), workload, b.wall_ns(0), [])
    assert "Cluster db also owns this HPA" in finding.remedy
