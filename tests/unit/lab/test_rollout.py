import pytest
from hypothesis import given
from hypothesis import strategies as st

from lab.controllers.deployments import (
    Bounds,
    ReplicaSetState,
    compute_new_size,
    compute_old_sizes,
    compute_proportional_sizes,
    resolve_bounds,
)


@pytest.mark.parametrize(
    ("desired", "surge", "unavailable", "expected"),
    [
        (10, "25%", "25%", Bounds(3, 2)),
        (4, "25%", "25%", Bounds(1, 1)),
        (3, "25%", "25%", Bounds(1, 0)),
        (1, "25%", "25%", Bounds(1, 0)),
        (10, 0, 3, Bounds(0, 3)),
        (10, 5, 0, Bounds(5, 0)),
        (3, 0, "25%", Bounds(0, 1)),
        (2, 0, 5, Bounds(0, 2)),
        (0, "25%", "25%", Bounds(0, 0)),
        (10, "100%", "100%", Bounds(10, 10)),
    ],
)
def test_bounds(desired: int, surge: int | str, unavailable: int | str, expected: Bounds) -> None:
    assert resolve_bounds(desired, surge, unavailable) == expected


@pytest.mark.parametrize(
    ("desired", "surge", "new", "old", "expected"),
    [
        # The first step with the default bounds.
        (10, 3, 0, [10], 3),
        # Removing old pods makes room for new ones.
        (10, 3, 3, [8], 5),
        (10, 3, 9, [1], 10),
        # Two old ReplicaSets use up the surge.
        (10, 3, 0, [8, 5], 0),
        # The total already exceeds the surge.
        (10, 3, 5, [10], 5),
        # A scale-down without a rollout.
        (4, 1, 10, [], 4),
        (10, 0, 0, [10], 0),
        (5, 5, 0, [5], 5),
    ],
)
def test_new_replica_set_size(desired: int, surge: int, new: int, old: list[int], expected: int) -> None:
    part = ReplicaSetState("new", new, new, 9)
    parts = [part, *(ReplicaSetState(f"old{index}", size, size, index) for index, size in enumerate(old))]
    assert compute_new_size(desired, Bounds(surge, 0), part, parts) == expected


@pytest.mark.parametrize(
    ("desired", "unavailable", "new", "old", "expected"),
    [
        # (size, available) of the new set and of the old ones, oldest first.
        (10, 2, (3, 0), [(10, 10)], {"old0": 8}),
        # No new pods are available yet.
        (10, 2, (5, 0), [(8, 8)], {}),
        (10, 2, (5, 2), [(8, 8)], {"old0": 6}),
        (10, 0, (3, 3), [(10, 10)], {"old0": 7}),
        # Unavailable old pods are removed first.
        (10, 2, (3, 0), [(10, 7)], {"old0": 8}),
        (10, 0, (3, 3), [(4, 1), (6, 6)], {"old0": 1}),
        # The oldest set shrinks before a younger one.
        (10, 2, (3, 3), [(4, 4), (6, 6)], {"old0": 0, "old1": 5}),
        # Everything is up to date.
        (10, 2, (10, 10), [(3, 3)], {"old0": 0}),
        (10, 2, (10, 10), [], {}),
    ],
)
def test_old_replica_set_sizes(
    desired: int, unavailable: int, new: tuple[int, int], old: list[tuple[int, int]], expected: dict[str, int]
) -> None:
    parts = [ReplicaSetState(f"old{index}", *sizes, index) for index, sizes in enumerate(old)]
    assert compute_old_sizes(desired, Bounds(3, unavailable), ReplicaSetState("new", *new, 9), parts) == expected


@given(desired=st.integers(1, 30), surge=st.integers(0, 10), unavailable=st.integers(0, 10), old=st.integers(0, 40))
def test_rollout_completes_within_bounds(desired: int, surge: int, unavailable: int, old: int) -> None:
    limits = resolve_bounds(desired, surge, unavailable)
    start = old = min(old, desired + limits.surge)
    new = available = 0
    for _ in range(4 * (desired + old) + 4):
        part = ReplicaSetState("new", new, available, 1)
        before = ReplicaSetState("old", old, old, 0)
        grown = compute_new_size(desired, limits, part, [part, before])
        shrunk = compute_old_sizes(desired, limits, part, [before]).get("old", old) if grown == new else old
        assert grown + shrunk <= max(desired + limits.surge, start)
        assert available + shrunk >= min(start, desired - limits.unavailable)
        # One new pod becomes available per step.
        available = min(grown, available + 1)
        new = grown
        old = shrunk
    assert (new, old) == (desired, 0)


@pytest.mark.parametrize(
    ("desired", "surge", "sizes", "expected"),
    [
        # The example of the Deployment documentation: ten pods in a rollout, scaled to fifteen.
        (15, 3, [8, 5], [11, 7]),
        (5, 2, [8, 5], [4, 3]),
        (7, 0, [2, 2, 2], [2, 3, 2]),
        (0, 1, [8, 5], [0, 0]),
        (10, 3, [8, 5], [8, 5]),
    ],
)
def test_proportional_sizes(desired: int, surge: int, sizes: list[int], expected: list[int]) -> None:
    assert compute_proportional_sizes(desired, Bounds(surge, 0), sizes) == expected
