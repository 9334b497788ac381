"""Helpers for the checkpoint tests."""

import asyncio
from collections.abc import Coroutine
from typing import Any, TypeVar, cast

from controller.algorithm.history import History, Recommendation
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import Behavior, ExternalMetric, MetricIdentifier, Policy, Rules, Target
from controller.reconciler.checkpoint.checkpointer import Checkpointer
from controller.reconciler.checkpoint.chunks import BYTES_MAX, Chunk, chunk_number, decode_chunk, digest, encode_chunk
from controller.reconciler.checkpoint.records import Record
from tests.support.control_loop.objects import autoscaler
from tests.support.control_loop.stage import PERIOD_S
from tests.support.control_loop.succession import MemoryHistories, Succession
from tests.support.control_loop.world import WALL_NS

T = TypeVar("T")


def encode(chunk: Chunk, bytes_max: int = BYTES_MAX) -> bytes:
    """Serialize a chunk synchronously."""
    return _run_inline(encode_chunk(chunk, bytes_max))


def decode(packed: bytes) -> Chunk:
    """Parse a chunk synchronously, so that no other task changes the store during an assertion."""
    return _run_inline(decode_chunk(packed))


def _run_inline(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that awaits nothing but `asyncio.sleep(0)`."""
    try:
        while True:
            coroutine.send(None)
    except StopIteration as stop:
        return cast("T", stop.value)


METRIC = ExternalMetric(MetricIdentifier("web"), Target("AverageValue", average_value_milli=1_000))
FOUR_A_MINUTE = Behavior(Rules(0, (Policy("Pods", 4, 60),)), Rules(300, (Policy("Pods", 4, 60),)))


def web(uid: str = "", name: str = "web") -> HorizontalPodAutoscaler:
    return autoscaler(METRIC, name=name, behavior=FOUR_A_MINUTE, uid=uid)


async def scale_up_and_stop() -> Succession:
    """Run a controller that scales from 5 to 9 replicas, limited by a policy, and then stops cleanly."""
    succession = Succession(keep=True)
    succession.add(web(), 5, lambda _: 20)
    succession.start()
    await asyncio.sleep(PERIOD_S + 2)
    await succession.stop()
    assert replicas(succession) == 9
    return succession


def replicas(succession: Succession, name: str = "web") -> int:
    return succession.stage.scales.replicas("shop", name)


def get_checkpointer(succession: Succession) -> Checkpointer:
    assert succession.keeper is not None
    return succession.keeper


def stored_keys(histories: MemoryHistories) -> set[bytes]:
    return {key for body, _ in histories.objects.values() for key in decode(body).records}


def last_history(succession: Succession) -> History:
    [record] = decode(succession.histories.objects[0][0]).records.values()
    return record.history


async def build_four_chunks() -> Succession:
    """Create 700 HPAs with a four-chunk checkpoint, without starting a controller."""
    succession = Succession(keep=True)
    chunks: list[dict[bytes, Record]] = [{} for _ in range(4)]
    for number in range(700):
        hpa = web(uid=f"uid-{number}", name=f"web-{number}")
        succession.add(hpa, 5, lambda _: 5)
        key = digest(hpa.uid)
        chunks[chunk_number(key, 4)][key] = Record(WALL_NS, 5, History((Recommendation(5, WALL_NS),)))
    for number, records in enumerate(chunks):
        succession.histories.put(
            number, encode(Chunk(WALL_NS, "run", 0, complete=True, chunk_count=4, records=records))
        )
    return succession
