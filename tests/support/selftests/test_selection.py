"""Test the seeded selection of faults."""

from __future__ import annotations

from tests.e2e.chaos.faults.catalogue import FAULTS, GROUPS, selection

SEEDS = range(200)


def test_every_selection_has_one_fault_of_each_group() -> None:
    for seed in SEEDS:
        assert sorted(fault.group for fault in selection(seed).faults) == sorted(GROUPS)


def test_selection_is_deterministic() -> None:
    assert [selection(seed) for seed in SEEDS] == [selection(seed) for seed in SEEDS]


def test_seeds_cover_all_short_faults_and_replica_counts() -> None:
    drawn = [selection(seed) for seed in SEEDS]
    assert {fault.name for item in drawn for fault in item.faults} == {fault.name for fault in FAULTS}
    assert {item.replicas for item in drawn} == {2, 3}
    assert len({tuple(fault.group for fault in item.faults) for item in drawn}) > len(SEEDS) // 2
