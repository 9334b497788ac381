"""Random workloads, and a model of their containers and their HPA that shares no code with the controller."""

import math
import random
from collections import deque
from dataclasses import dataclass, field
from typing import Any

TICK_S = 15
DAY_TICKS = 86_400 // TICK_S


@dataclass(frozen=True)
class ModelContainer:
    """A container that needs `idle + share × load` cores. It can use at most `ceiling`, with or without a limit."""

    name: str
    request: float
    limit: float | None
    ceiling: float
    share: float
    idle: float


@dataclass
class Replay:
    """The result of a run. `usage` has each container's total and `replicas` the replica count, for each tick."""

    unserved: float = 0.0
    replicas: list[int] = field(default_factory=list)
    usage: list[list[float]] = field(default_factory=list)


@dataclass(frozen=True)
class ModelWorkload:
    """A workload with its true demand for each tick. The first container is the application."""

    containers: list[ModelContainer]
    start_up_s: int
    sync_period_s: int
    demand: list[float]
    spec: dict[str, Any]

    @property
    def capacity(self) -> float:
        """The load at which the first container of a pod saturates."""
        return min((item.ceiling - item.idle) / item.share for item in self.containers if item.share)

    def replay(self, spec: dict[str, Any], demand: list[float], replicas: int) -> Replay:
        """Run an HPA with one metric on a demand, starting with `replicas` ready pods."""
        result = Replay()
        ready_at_s = [-math.inf] * replicas
        capacity = self.capacity
        lost = 0.0
        scaler = _Scaler(spec)
        ready = replicas
        [metric] = spec["metrics"]
        source = metric.get("resource") or metric.get("containerResource") or metric["pods"]
        counted = [source.get("container", item.name) == item.name for item in self.containers]
        request = sum(item.request for item, counts in zip(self.containers, counted, strict=True) if counts)
        for tick, load in enumerate(demand):
            now_s = tick * TICK_S
            while ready < len(ready_at_s) and ready_at_s[ready] <= now_s:
                ready += 1
            served = min(load / ready, capacity)
            lost += load - served * ready
            usage = [item.idle + item.share * served for item in self.containers]
            result.usage.append([*(amount * ready for amount in usage), served * ready])
            result.replicas.append(len(ready_at_s))
            if now_s % self.sync_period_s == 0:
                if "pods" in metric:
                    ratio = served / _parse(source["target"]["averageValue"])
                else:
                    used = sum(amount for amount, counts in zip(usage, counted, strict=True) if counts)
                    ratio = math.floor(100 * used / request) / source["target"]["averageUtilization"]
                desired = scaler.decide(now_s, ratio, ready, len(ready_at_s))
                ready_at_s = (ready_at_s + [now_s + self.start_up_s] * desired)[:desired]
                ready = min(ready, desired)
        result.unserved = lost / sum(demand)
        return result


class _Scaler:
    """The documented HPA algorithm, with the default scale-up policies and one percentage policy for scale-down."""

    def __init__(self, spec: dict[str, Any]) -> None:
        self._spec = spec
        self._up, self._down = (spec.get("behavior", {}).get(side, {}) for side in ("scaleUp", "scaleDown"))
        [self._policy] = self._down.get("policies", [{"value": 100, "periodSeconds": 15}])
        self._proposals: deque[tuple[int, int]] = deque()
        self._removals: deque[tuple[int, int]] = deque()

    def decide(self, now_s: int, ratio: float, ready: int, replicas: int) -> int:
        proposal = replicas
        if ratio * ready / replicas > 1 + float(self._up.get("tolerance", 0.1)):
            proposal = math.ceil(ratio * ready)
        elif ratio < 1 - float(self._down.get("tolerance", 0.1)):
            proposal = min(math.ceil(ratio * ready), replicas)
        self._proposals.append((now_s, proposal))
        while self._proposals[0][0] < now_s - self._down.get("stabilizationWindowSeconds", 300):
            self._proposals.popleft()
        while self._removals and self._removals[0][0] <= now_s - self._policy["periodSeconds"]:
            self._removals.popleft()
        if proposal > replicas:
            desired = min(proposal, max(2 * replicas, replicas + 4 if "behavior" in self._spec else 4))
        else:
            start = replicas + sum(count for _, count in self._removals)
            floor = int(start * (1 - self._policy["value"] / 100))
            desired = min(replicas, max(floor, *(count for _, count in self._proposals)))
        desired = min(max(desired, self._spec["minReplicas"]), self._spec["maxReplicas"])
        if desired < replicas:
            self._removals.append((now_s, replicas - desired))
        return int(desired)


def _parse(quantity: str) -> float:
    return float(quantity[:-1]) / 1000 if quantity.endswith("m") else float(quantity)


def generate_workload(seed: int, days: int) -> ModelWorkload:
    """Generate sidecars, limits, hidden bottlenecks, start-up times, replica bounds and a noisy daily load."""
    rng = random.Random(seed)  # noqa: S311  # Not used for security.
    limit = rng.choice([0.5, 0.5, 0.75, 2, None])
    # An application may saturate below its limit, for example because it has one thread.
    ceiling = rng.choice([limit or 1, limit or 1, min(limit or 1, rng.uniform(0.42, 0.7))])
    containers = [ModelContainer("app", 0.5, limit, ceiling, 1, rng.choice([0, 0.02, 0.1]))]
    for name in ("proxy", "logs")[: rng.choice([0, 1, 1, 2])]:
        limit = rng.choice([0.1, 0.2, 2, None])
        share = rng.choice([0, 0.05, 0.25])
        idle = rng.choice([0.002, 0.015, 0.06])
        containers.append(ModelContainer(name, rng.choice([0.02, 0.1]), limit, limit or 4, share, idle))
    target = {"type": "Utilization", "averageUtilization": rng.randrange(30, 80, 5)}
    rps = {"type": "AverageValue", "averageValue": f"{rng.randrange(150, 350)}m"}
    metric = rng.choice(
        [
            *[{"type": "Resource", "resource": {"name": "cpu", "target": target}}] * 4,
            {"type": "ContainerResource", "containerResource": {"name": "cpu", "container": "app", "target": target}},
            {"type": "Pods", "pods": {"metric": {"name": "rps"}, "target": rps}},
        ]
    )
    peak = rng.choice([1.5, 5, 15])
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "minReplicas": rng.choice([1, 2, 5]),
        "maxReplicas": max(5, round(peak * rng.choice([3, 6, 20, 20]))),
        "metrics": [metric],
    }
    start_up_s = rng.choice([15, 60, 180, 300])
    sync_period_s = rng.choice([15, 60, 60, 120, 120])
    return ModelWorkload(containers, start_up_s, sync_period_s, _generate_demand(rng, peak, days), spec)


def _generate_demand(rng: random.Random, peak: float, days: int) -> list[float]:
    low = rng.choice([0.1, 0.3, 0.7])
    steepness = rng.choice([1, 1, 50])
    noise = rng.choice([0, 0.05, 0.15, 0.3, 0.6])
    noise_ticks = rng.choice([1, 2, 4, 20, 60])
    spikes_per_day = rng.choice([0, 0, 2, 20])
    demand = []
    factor = 1.0
    spike_ticks = 0
    for tick in range(days * DAY_TICKS):
        wave = (1 + max(-1, min(1, steepness * math.sin(2 * math.pi * tick / DAY_TICKS)))) / 2
        if tick % noise_ticks == 0:
            factor = rng.lognormvariate(0, noise)
        spike_ticks = rng.randrange(1, 40) if rng.random() < spikes_per_day / DAY_TICKS else spike_ticks - 1
        demand.append(peak * (low + (1 - low) * wave) * factor * (2.5 if spike_ticks > 0 else 1))
    return demand
