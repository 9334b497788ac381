"""Run mutated inputs through the fuzz targets and count the outcomes."""

import contextlib
import sys
import time
from collections.abc import Callable, Iterator
from random import Random
from typing import Any, Final

import msgspec

from tests.fuzz.message_checks import check_messages, normalize
from tests.fuzz.mutations import bomb, huge, mutate_bytes, mutate_structure
from tests.fuzz.targets import Outcome, Target, build_targets

HEAVY_EVERY: Final = 500
"""One input in this many is a bomb or contains a 1 MB value. Each costs as much as hundreds of other inputs."""

SHAPES_MAX: Final = 100_000
CALLS_PER_BYTE_MAX: Final = 30
CALLS_FREE: Final = 20_000
_FAILURES_MAX: Final = 20


class TargetStats(msgspec.Struct):
    """The outcomes for one target. `slowest_us` is per kB of input, counting at least 1 kB."""

    name: str
    accepted: int = 0
    rejected: int = 0
    shapes: set[str] = msgspec.field(default_factory=set)
    slowest_us: float = 0.0
    slowest_bytes: int = 0
    failures: list[str] = msgspec.field(default_factory=list)

    @property
    def inputs(self) -> int:
        """The total number of inputs."""
        return self.accepted + self.rejected


def generate_inputs(target: Target, random: Random, count: int, *, heavy: bool = True) -> Iterator[bytes]:
    """Generate `count` mutated inputs for a target."""
    for number in range(count):
        document = random.choice(target.documents)
        if heavy and number % HEAVY_EVERY == HEAVY_EVERY - 1:
            yield random.choice((bomb, huge, lambda rng, whole=document: _mutate(target, rng, whole, 1.0)))(random)
        elif random.random() < 0.7:
            yield _mutate(target, random, document, 0.0)
        else:
            yield mutate_bytes(random, document)


def fuzz(
    target: Target, inputs: Iterator[bytes], stats: TargetStats, *, clock: Callable[[], float] | None = None
) -> None:
    """Run each input and check its messages. With a `clock` (seconds), also record the slowest input."""
    for data in inputs:
        start_s = clock() if clock is not None else 0.0
        problem = None
        try:
            outcome = target.read(data)
            problem = check_messages(outcome)
        except Exception as error:  # noqa: BLE001  # Any exception is a finding.
            outcome = Outcome(accepted=False)
            problem = f"raised {type(error).__name__}: {str(error)[:200]}"
        if clock is not None:
            _time(target, data, stats, clock() - start_s, clock)
        stats.accepted += outcome.accepted
        stats.rejected += not outcome.accepted
        if len(stats.shapes) < SHAPES_MAX:
            stats.shapes.update(map(normalize, outcome.messages))
        if problem is not None and len(stats.failures) < _FAILURES_MAX:
            stats.failures.append(f"{target.name}: {problem}; input {data[:1000]!r} ({len(data)} bytes)")


def run(seed: int, count: int, *, heavy: bool = True, timed: bool = False) -> list[TargetStats]:
    """Run `count` inputs, divided evenly among the targets."""
    all_stats = []
    known = build_targets()
    for target in known:
        stats = TargetStats(target.name)
        inputs = generate_inputs(target, Random(f"{seed} {target.name}"), -(-count // len(known)), heavy=heavy)  # noqa: S311
        fuzz(target, inputs, stats, clock=time.process_time if timed else None)
        all_stats.append(stats)
    return all_stats


def count_calls(work: Callable[[], object]) -> int:
    """Count the function calls that `work` makes, as a machine-independent measure of its cost."""
    count = 0

    def on_event(_frame: object, event: str, _argument: Any) -> None:
        nonlocal count
        count += event in ("call", "c_call")

    sys.setprofile(on_event)
    try:
        work()
    finally:
        sys.setprofile(None)
    return count


def _mutate(target: Target, random: Random, document: bytes, heavy: float) -> bytes:
    hits = random.choice((1, 1, 1, 2, 4))
    if not target.is_json_lines:
        return mutate_structure(random, document, hits, heavy=heavy)
    lines = document.splitlines()
    at = random.randrange(len(lines))
    lines[at] = mutate_structure(random, lines[at], hits, heavy=heavy)
    if random.random() < 0.1:
        random.shuffle(lines)
    return b"\n".join(lines) + b"\n"


def _time(target: Target, data: bytes, stats: TargetStats, took_s: float, clock: Callable[[], float]) -> None:
    kilobytes = max(1.0, len(data) / 1024)
    if took_s * 1e6 / kilobytes <= stats.slowest_us:
        return
    # Measure again, to exclude warm-up and garbage collection. Any exception is already recorded.
    start_s = clock()
    with contextlib.suppress(Exception):
        target.read(data)
    relative = min(took_s, clock() - start_s) * 1e6 / kilobytes
    if relative > stats.slowest_us:
        stats.slowest_us = relative
        stats.slowest_bytes = len(data)
