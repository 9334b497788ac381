"""Test the fault invariants against hand-written audit logs."""

from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from tests.e2e.chaos.faults.invariants import (
    ResourceUsage,
    UserRequest,
    WatchSpan,
    check_fencing,
    check_fresh_reads,
    check_leaks,
    check_recovery,
    check_scale_downs,
    check_watches,
    intervals_s,
)
from tests.support.cluster.audit_rules import AuditedRequest

START = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)


def at(second: float) -> dt.datetime:
    return START + dt.timedelta(seconds=second)


def request(user: str, second: float, verb: str, resource: str, name: str = "shop", **fields: Any) -> UserRequest:
    values: dict[str, Any] = {"group": "", "code": 200, "request_object": {}, "response_object": {}} | fields
    audited = AuditedRequest(
        verb=verb,
        resource=resource,
        namespace="faults",
        name=name,
        received=at(second),
        completed=at(second + 0.01),
        query={},
        user_agent="hpa-controller/1.0.0 (linux/x86_64)",
        credential="",
        **values,
    )
    return UserRequest(user, audited)


def lease(user: str, second: float, holder: str | None = "me", code: int = 200) -> UserRequest:
    return request(user, second, "update", "leases", request_object={"spec": {"holderIdentity": holder}}, code=code)


def scale(user: str, second: float, replicas: int = 3, code: int = 200, name: str = "shop") -> UserRequest:
    return request(
        user,
        second,
        "update",
        "statefulsets/scale",
        name=name,
        request_object={"spec": {"replicas": replicas}},
        code=code,
    )


def status(user: str, second: float) -> UserRequest:
    return request(user, second, "update", "horizontalpodautoscalers/status")


def metric(user: str, second: float, name: str, code: int = 200) -> UserRequest:
    group = "external.metrics.k8s.io" if name.startswith("load") else "custom.metrics.k8s.io"
    resource = name if name.startswith("load") else f"services/{name}"
    return request(user, second, "list", resource, group=group, code=code)


# --- fenced ---


def test_fencing_allows_clean_handover() -> None:
    log = [lease("a", 0), scale("a", 1), lease("a", 2), status("a", 3), lease("b", 10), scale("b", 11)]
    assert check_fencing(log) == []


def test_fencing_allows_write_before_successors_first_write() -> None:
    assert check_fencing([lease("a", 0), lease("b", 10), scale("a", 10.5), scale("b", 11)]) == []


def test_fencing_detects_write_after_successors_first_write() -> None:
    [found] = check_fencing([lease("a", 0), lease("b", 10), scale("b", 11), status("a", 11.5)])
    assert "a wrote horizontalpodautoscalers/status" in str(found)
    assert "b has led" in str(found)


def test_fencing_allows_reelected_leader() -> None:
    assert check_fencing([lease("a", 0), lease("b", 10), scale("b", 11), lease("a", 20), scale("a", 21)]) == []


def test_fencing_ignores_rejected_requests() -> None:
    assert check_fencing([lease("a", 0), lease("b", 10), scale("b", 11), scale("a", 12, code=409)]) == []
    assert check_fencing([lease("a", 0), lease("b", 10, code=409), scale("a", 12)]) == []


def test_fencing_detects_write_without_leader() -> None:
    assert len(check_fencing([scale("a", 1), lease("a", 2)])) == 1


def test_fencing_detects_write_after_release() -> None:
    log = [lease("a", 0), lease("a", 5, holder=""), lease("b", 6), scale("b", 7), scale("a", 8)]
    assert len(check_fencing(log)) == 1


# --- fresh ---


def process(user: str, second: float, identity: str) -> UserRequest:
    return lease(user, second, holder=identity)


def scale_read(user: str, second: float, code: int = 200, name: str = "shop") -> UserRequest:
    return request(user, second, "get", "statefulsets/scale", name=name, code=code)


def test_read_in_same_term_is_fresh() -> None:
    assert check_fresh_reads([process("a", 0, "one"), scale_read("a", 1), scale("a", 2), scale("a", 17)]) == []


def test_lease_renewal_keeps_read_fresh() -> None:
    assert check_fresh_reads([process("a", 0, "one"), scale_read("a", 1), process("a", 2, "one"), scale("a", 3)]) == []


def test_read_from_earlier_term_is_stale() -> None:
    log = [process("a", 0, "one"), scale_read("a", 1), process("b", 10, "two"), process("a", 20, "one")]
    [found] = check_fresh_reads([*log, scale("a", 21)])
    assert "which it has not read as leader" in str(found)


def test_read_from_previous_process_is_stale() -> None:
    log = [process("a", 0, "one"), scale_read("a", 1), process("a", 10, "two"), scale("a", 11)]
    assert len(check_fresh_reads(log)) == 1


def test_in_flight_write_during_takeover_is_allowed() -> None:
    log = [process("a", 0, "one"), scale_read("a", 1), process("b", 10, "two"), scale("a", 10.1)]
    assert check_fresh_reads(log) == []
    assert check_fencing(log) == []


def test_unrelated_or_failed_read_is_not_fresh() -> None:
    for read in (scale_read("a", 1, name="bank"), scale_read("b", 1), scale_read("a", 1, code=500)):
        assert len(check_fresh_reads([process("a", 0, "one"), read, scale("a", 2)])) == 1


def test_rejected_write_needs_no_read() -> None:
    assert check_fresh_reads([process("a", 0, "one"), scale("a", 2, code=409)]) == []


# --- watched ---


def open_watches(user: str, since: float = 0, until: float | None = None) -> list[WatchSpan]:
    return [
        WatchSpan(user, resource, at(since), None if until is None else at(until))
        for resource in ("horizontalpodautoscalers", "pods")
    ]


def test_write_with_open_watches_is_allowed() -> None:
    assert check_watches([scale("a", 5)], open_watches("a")) == []


def test_write_after_watch_grace_period_is_detected() -> None:
    hpas, pods = open_watches("a", until=5)
    assert check_watches([scale("a", 6)], [hpas, pods]) == [], "within the grace period"
    assert [str(found)[:8] for found in check_watches([scale("a", 9)], [hpas, pods])] == ["watched:", "watched:"]
    assert len(check_watches([scale("a", 9)], [hpas, WatchSpan("a", "pods", at(0), None)])) == 1


def test_other_users_watches_are_ignored() -> None:
    assert len(check_watches([scale("a", 5)], open_watches("b"))) == 2


def test_reopened_watch_counts() -> None:
    assert check_watches([scale("a", 9)], [*open_watches("a", until=3), *open_watches("a", since=4)]) == []


# --- held ---


def reads(user: str, second: float, guard: int = 200) -> list[UserRequest]:
    return [metric(user, second, "load-shop"), metric(user, second, "guard-shop", code=guard)]


def test_scale_down_with_healthy_metrics_is_allowed() -> None:
    assert check_scale_downs([*reads("a", 1), scale("a", 2, 1)], {"shop": 5}, []) == []


def test_scale_down_with_failed_metric_is_detected() -> None:
    [found] = check_scale_downs([*reads("a", 1, guard=503), scale("a", 2, 1)], {"shop": 5}, [])
    assert "from 5 to 1" in str(found)


def test_scale_up_with_failed_metric_is_allowed() -> None:
    assert check_scale_downs([*reads("a", 1, guard=503), scale("a", 2, 7)], {"shop": 5}, []) == []


def test_scale_down_is_relative_to_latest_write() -> None:
    log = [*reads("a", 1), scale("a", 2, 7), *reads("a", 3, guard=500), scale("a", 4, 6)]
    assert len(check_scale_downs(log, {"shop": 5}, [])) == 1


@pytest.mark.parametrize(
    ("code", "written", "running", "final", "violations"),
    [
        pytest.param(504, 2, 2, 3, 0, id="stored scale-down"),
        pytest.param(504, 2, 5, 3, 1, id="lost scale-down"),
        pytest.param(409, 2, 2, 3, 1, id="rejected scale-down"),
        pytest.param(504, 9, 9, 7, 1, id="stored scale-up"),
        pytest.param(504, 9, 5, 7, 0, id="lost scale-up"),
    ],
)
def test_failed_write_counts_only_if_stored(code: int, written: int, running: int, final: int, violations: int) -> None:
    body = {"spec": {"replicas": final}}
    response = body | {"status": {"replicas": running}}
    last = request("b", 4, "update", "statefulsets/scale", request_object=body, response_object=response)
    log = [*reads("a", 1), scale("a", 2, written, code), *reads("b", 3, guard=500), last]
    assert len(check_scale_downs(log, {"shop": 5}, [])) == violations


def test_corrupt_response_counts_as_failure() -> None:
    log = [*reads("a", 1), scale("a", 2, 1)]
    assert len(check_scale_downs(log, {"shop": 5}, [(at(0), at(1.5))])) == 1
    assert check_scale_downs(log, {"shop": 5}, [(at(1.2), at(1.5))]) == []


def test_response_completed_after_fault_is_valid() -> None:
    assert check_scale_downs([*reads("a", 1), scale("a", 2, 1)], {"shop": 5}, [(at(0), at(1.005))]) == []


def test_other_users_metric_reads_are_ignored() -> None:
    assert len(check_scale_downs([*reads("b", 1), scale("a", 2, 1)], {"shop": 5}, [])) == 1


# --- resumed ---


def test_recovery_check_names_late_hpas() -> None:
    log = [metric("a", 3, "load-shop"), metric("a", 9, "load-bank")]
    assert check_recovery(log, ["shop", "bank"], at(2), 10) == []
    [found] = check_recovery(log, ["shop", "bank"], at(2), 5)
    assert "1 HPAs were not synced within 5.0 s: bank" in str(found)


def test_intervals_are_per_hpa() -> None:
    log = [metric("a", 1, "load-shop"), metric("a", 2, "load-bank"), metric("b", 3.5, "load-shop")]
    assert intervals_s(log) == [2.5]


# --- flat ---


def test_small_growth_is_not_a_leak() -> None:
    assert check_leaks([]) == []
    assert check_leaks([{"a": ResourceUsage(100e6, 60, 170)}]) == []
    between = {"a": ResourceUsage(500e6, 900, 900)}
    assert check_leaks([{"a": ResourceUsage(100e6, 60, 170)}, between, {"a": ResourceUsage(156e6, 92, 202)}]) == []


def test_leaks_are_per_process() -> None:
    small = ResourceUsage(100e6, 60, 170)
    large = ResourceUsage(300e6, 160, 170)
    larger = ResourceUsage(300e6, 260, 170)
    assert check_leaks([{"a": small, "b": large}, {"b": large, "a restarted": larger}]) == []
    [found] = check_leaks([{"a": small}, {"a": small, "b": large}, {"b": larger, "a": small}])
    assert str(found) == "flat: descriptors of b went from 160 to 260, over 192"


def test_temporary_spike_is_not_a_leak() -> None:
    little = {"a": ResourceUsage(100e6, 60, 12)}
    much = {"a": ResourceUsage(100e6, 60, 105)}
    assert check_leaks([little, little, little, much, little]) == []
    assert check_leaks([little, little, little, little, much]) == []
    assert [item.rule for item in check_leaks([much, little, much, much, much])] == ["flat"]


def test_leak_names_the_resource() -> None:
    first = ResourceUsage(100e6, 60, 170)
    for grown, name in (
        (ResourceUsage(158e6, 60, 170), "memory_bytes"),
        (ResourceUsage(100e6, 93, 170), "descriptors"),
        (ResourceUsage(100e6, 60, 203), "tasks"),
    ):
        [found] = check_leaks([{"a": first}, {"a": grown}])
        assert str(found).startswith(f"flat: {name} of a went from")
