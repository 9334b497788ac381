"""A model of the stock HPA on CPU that counts pods. It is fast enough to try every target on a week of load."""

import math
from bisect import bisect_left
from collections import deque
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from controller.util.timestamps import NANOSECONDS
from tests.support.simulation.model import WorkloadModel

REPLICAS_MIN = 2
REPLICAS_MAX = 200
UNSERVED_MIN = 1e-4


class Score(NamedTuple):
    pod_hours: float
    unserved: float
    rescales: int


class StockModel:
    """Scores the syncs from `scored_ns` to `end_ns`, after a warm-up from `begin_ns`. A pod serves one core."""

    def __init__(self, model: WorkloadModel, begin_ns: int, scored_ns: int, end_ns: int) -> None:
        curve = model.loads["cpu"].curve
        scale = model.loads["cpu"].scale
        self._period_ns = model.sync_period_ns
        times_ns = range(begin_ns, end_ns, self._period_ns)
        self._demand = [curve.mean(t_ns, t_ns + self._period_ns) * scale for t_ns in times_ns]
        self._measured = [curve.mean(t_ns - model.resolution_ns, t_ns) * scale for t_ns in times_ns]
        self._syncs: list[tuple[float, int, int]] = []
        self._start_up_cores = min(model.start_up_usage * model.loads["cpu"].target, 1)
        self._first = (scored_ns - begin_ns) // self._period_ns
        self._start_up = model.start_up_ns // self._period_ns
        self._resolution = model.resolution_ns // self._period_ns

    def list_usage(self) -> Iterator[list[float]]:
        """Yield the CPU usage of each pod, oldest pod first, at each sync of the last call of `score`."""
        for cores, ready, replicas in self._syncs:
            yield [cores] * ready + [self._start_up_cores] * (replicas - ready)

    def score(self, target: int, window_s: int = 300) -> Score:
        replicas = min(max(math.ceil(self._demand[0] * 100 / target), REPLICAS_MIN), REPLICAS_MAX)
        # The newest pods are removed first, so the number of pods above an age is the lowest count since then.
        started = deque([replicas], maxlen=self._start_up)
        warmed = deque([replicas], maxlen=self._start_up + self._resolution)
        window = deque([replicas], maxlen=window_s * NANOSECONDS // self._period_ns)
        self._syncs = []
        cost = 0
        lost = 0.0
        rescales = 0
        sampled = 0
        warm = 0
        percent = 0.0
        for sync, (demand, measured) in enumerate(zip(self._demand, self._measured, strict=True)):
            ready = min(started)
            if sync % self._resolution == 0:
                sampled = replicas
                warm = min(warmed)
                percent = math.floor(min(measured / ready, 1) * 1000 + 1e-6) / 10
            self._syncs.append((min(measured / ready, 1), ready, replicas))
            sampled = min(sampled, replicas)
            warm = min(warm, replicas)
            window.append(_propose(percent, target, replicas, warm, replicas - sampled))
            desired = max(min(max(window), max(2 * replicas, 4), REPLICAS_MAX), REPLICAS_MIN)
            if sync >= self._first:
                cost = cost + desired
                rescales = rescales + (desired != replicas)
                lost += max(demand - min(ready, desired), 0)
            replicas = desired
            started.append(replicas)
            warmed.append(replicas)
        return Score(cost * self._period_ns / (3_600 * NANOSECONDS), lost / sum(self._demand[self._first :]), rescales)


def _propose(percent: float, target: int, replicas: int, warm: int, missing: int) -> int:
    if int(percent) > target:
        ratio = int(percent * warm / replicas + 1e-6) / target
        return math.ceil(ratio * replicas) if ratio > 1.1 else replicas
    ratio = int((percent * warm + 100 * missing) / (warm + missing) + 1e-6) / target
    return math.ceil(ratio * (warm + missing)) if ratio < 0.9 else replicas


def compute_quality(score: Score, frontier: Sequence[Score]) -> float:
    """Return Q: the unserved load relative to the frontier at the same cost, interpolated on logarithmic axes."""
    points = sorted((math.log(item.pod_hours), math.log(max(item.unserved, UNSERVED_MIN))) for item in frontier)
    cost = min(max(math.log(score.pod_hours), points[0][0]), points[-1][0])
    index = max(bisect_left(points, (cost,)), 1)
    (low, at_low), (high, at_high) = points[index - 1 : index + 1]
    return max(score.unserved, UNSERVED_MIN) / math.exp(at_low + (at_high - at_low) * (cost - low) / (high - low or 1))
