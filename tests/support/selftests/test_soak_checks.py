"""Test the soak test's detection of leaks and lost HPAs."""

from __future__ import annotations

import platform
import sys

import pytest

from tests.e2e.chaos.soak.checks import (
    KIB,
    POOLED_MAX,
    Sample,
    find_leaks,
    find_lost_hpas,
    growth_kib,
    retry_until_empty,
)
from tests.e2e.chaos.soak.launcher import ENVIRONMENT
from tests.support.cluster.server_process import run_process


def samples(per_ten_minutes_kib: float = 0.0, outlier_kib: float = 0.0, **last: float) -> list[Sample]:
    """Build 30 minutes of samples. `last` overrides values in the final quarter."""
    created = []
    for index in range(40):
        at_s = 45.0 * index
        spike_kib = outlier_kib if index % 13 == 12 else 0
        memory = (100_000 + per_ten_minutes_kib * at_s / 600 + spike_kib) * KIB
        late = last if index >= 30 else {}
        sockets = late.get("sockets", 60.0) + index % 3
        files = late.get("files", 20.0) + index % 4
        created.append(Sample(at_s, memory, sockets, files, late.get("tasks", 12.0) + index % 2))
    return created


def test_stable_usage_passes() -> None:
    assert find_leaks(samples(30, outlier_kib=4000)) == []


def test_memory_growth_is_detected_despite_noise() -> None:
    assert growth_kib(samples(150)) == pytest.approx(150)
    (found,) = find_leaks(samples(150, outlier_kib=-4000))
    assert found.startswith("the live heap grows by ")


@pytest.mark.parametrize(
    ("name", "before", "after"), [("tasks", 12, 13), ("files", 20, 21), ("sockets", 60, 60 + POOLED_MAX + 1)]
)
def test_leaked_tasks_and_descriptors_are_detected(name: str, before: int, after: int) -> None:
    assert find_leaks(samples(**{name: after})) == [f"{name} went from {before} to {after}"]
    assert find_leaks(samples(**{name: before - 1})) == []


_MEASURED = """
import functools, ssl, cachetools
from tests.e2e.chaos.soak.launcher import measure_live_heap
cached, cache, leaked = functools.lru_cache(5000)(bytes), cachetools.LRUCache(5000), []
measure_live_heap()
for step in (lambda n: (cached(n), cache.setdefault(n, bytes(n))), lambda n: leaked.append(bytes(200)),
             lambda n: leaked.append(memory := ssl.MemoryBIO()) or memory.write(bytes(1000))):
    before = measure_live_heap()
    for number in range(1000):
        step(number)
    print((measure_live_heap() - before) // 1000)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="the soak test needs glibc")
async def test_live_heap_shows_python_and_native_leaks_but_no_filling_cache() -> None:
    result = await run_process(sys.executable, "-c", _MEASURED, environment=ENVIRONMENT)
    cached_bytes, leaked_bytes, native_bytes = map(int, result.checked_output().split())
    assert cached_bytes < 50
    assert 200 <= leaked_bytes < 300
    assert native_bytes > 1000


def test_full_connection_pool_is_not_a_leak() -> None:
    assert find_leaks(samples(sockets=60.0 + POOLED_MAX)) == []


def test_too_few_samples_fail() -> None:
    assert len(find_leaks(samples()[:7])) == 1


def test_lost_hpas_are_reported() -> None:
    ages_s = {"a": 0.5, "b": 11.0, "c": None, "old": 99.0}
    rows: list[dict[str, object]] = [{"name": name, "syncAgeSeconds": age_s} for name, age_s in ages_s.items()]
    assert find_lost_hpas(rows, {"a", "b", "c", "d"}, 10.0) == [
        "d is not known",
        "old is gone and still known",
        "b was synced 11.0 s ago",
        "c was synced never",
    ]
    assert find_lost_hpas(rows[:1], {"a"}, 10.0) == []


@pytest.mark.parametrize(
    ("seen", "expected", "pauses"),
    [
        pytest.param([[]], [], 0, id="nothing"),
        pytest.param([["a was synced never"], []], [], 1, id="transient"),
        pytest.param([["a"], ["a", "b"], ["b"], ["b"]], ["b"], 3, id="persistent"),
        pytest.param([["a"], ["a"], ["a"], []], [], 3, id="found on last retry"),
    ],
)
async def test_lost_hpa_check_retries(seen: list[list[str]], expected: list[str], pauses: int) -> None:
    left = iter(seen)
    paused = iter(range(9))

    async def look() -> list[str]:
        return next(left)

    async def pause() -> None:
        next(paused)

    assert await retry_until_empty(look, pause, 3) == expected
    assert (list(left), next(paused)) == ([], pauses)
