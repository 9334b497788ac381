"""Search for better HPA settings on older history, and validate them with the real algorithm on the latest days."""

import math
import re
from collections.abc import Callable, Iterator, Sequence
from itertools import compress, groupby, product
from typing import Final, Literal

import msgspec
import numpy as np
from msgspec.structs import replace

from controller.analysis.formatting import load_key
from controller.analysis.simulation.batch import UNSERVED_MIN, WARM_UP_NS, Array, BatchModel, Scores
from controller.analysis.simulation.curve import DAY_NS, MINUTE_NS, Samples
from controller.analysis.simulation.evidence import AT_LIMIT, MISSING_MAX, RecordedLoad, coarsen
from controller.analysis.simulation.loop import Simulation, Step
from controller.analysis.simulation.model import WorkloadModel, with_target
from controller.analysis.simulation.plan import NO_METRIC, get_load_metrics
from controller.api.spec import (
    DEFAULT_RULES_DOWN,
    DEFAULT_RULES_UP,
    Autoscaler,
    Behavior,
    ExternalMetric,
    MetricSpec,
    ObjectMetric,
    Policy,
    Rules,
    get_effective_target,
    has_value_target,
    tolerances_for_hpa,
)
from controller.util.errors import InputError

Objective = Literal["service", "cost"]

DAYS_MIN: Final = 5
UNKNOWN_MAX: Final = 0.1
"""The largest fraction of the time in which maxReplicas or the pods' limit may hide the demand."""

MODEL_ERROR_MAX: Final = 0.1
"""The largest relative difference between simulated and actual pod-hours, however large the gain is."""

STRESS_LOSS_MAX: Final = 0.002
"""The fraction of the load that a candidate may lose in addition to the current settings under a stress model."""

SAME: Final = 1.05
"""Up to this ratio, cost or unserved load counts as unchanged."""

GAIN_MIN: Final = {"service": 0.1, "cost": 0.02}

_SCALE_DOWN_RULES: Final = (
    *(replace(DEFAULT_RULES_DOWN, window_s=window_s) for window_s in (60, 900)),
    *(Rules(60, (Policy("Percent", 5, period_s),)) for period_s in (120, 600)),
)
_TOLERANCES: Final = ((0.01, 0.02), (0.1, 0.02), (0.2, 0.05))
"""Pairs of scale-up and scale-down tolerances."""

_COARSE_TARGETS: Final = 5
_FINE_TARGETS: Final = 50
_FINALISTS: Final = 6

_BACKLOG_OR_DELAY: Final = re.compile(r"queue|backlog|pending|depth|latency|duration|(?<![a-z])(lag|age)(?![a-z])")
_RATE: Final = re.compile(r"per.?sec|(?<![a-z])(rate|rps|qps)(?![a-z])")


class TuningError(InputError):
    """The HPA or its history is unsuitable for tuning."""


class Totals(msgspec.Struct, frozen=True):
    """The result of the real algorithm over some time. `lost` and `demand` are in hours of a fully loaded pod."""

    pod_hours: float
    lost: float
    demand: float
    rescales: int

    @classmethod
    def sum(cls, parts: Sequence["Totals"]) -> "Totals":
        """Add up several periods."""
        return cls(*map(sum, zip(*map(msgspec.structs.astuple, parts), strict=True)))

    @property
    def unserved(self) -> float:
        """The fraction of the load that was not served."""
        return self.lost / (self.demand or 1)


class Goal(msgspec.Struct, frozen=True):
    """The goal of a search. `replicas_min` is the lowest allowed minReplicas, and None never lowers it."""

    objective: Objective = "service"
    replicas_min: int | None = None


class Tuning(msgspec.Struct, frozen=True):
    """The outcome of a search.

    Attributes:
        best: The best candidate, or the current settings if no candidate was clearly better in the search.
        rejection: The reason to keep the current settings, or empty if `best` is recommended.
        before, after: The results of the current settings and of `best` on each validation day.
        frontier: The estimated (metric, pod-hours, unserved fraction) on those days if only the target changes.
        actual_pod_hours: The pod-hours that the workload really used on those days, or None if they are unknown.
    """

    best: Autoscaler
    rejection: str
    search_days: int
    before: list[Totals]
    after: list[Totals]
    frontier: list[tuple[MetricSpec, float, float]]
    recorded: RecordedLoad
    actual_pod_hours: float | None


def tune(
    current: Autoscaler, model: WorkloadModel, end_ns: int, goal: Goal, on_stage: Callable[[str], object]
) -> Tuning:
    """Tune an HPA on the whole days before `end_ns`. The search does not see the last third of them.

    Raises:
        TuningError: There is too little history, or a metric cannot be modelled.
    """
    days = end_ns // DAY_NS
    if days < DAYS_MIN:
        raise TuningError(f"not enough history: {days} whole days, but at least {DAYS_MIN} are needed; 14 are best")
    held_out = max(days // 3, 2)
    begin_ns, split_ns = end_ns - days * DAY_NS, end_ns - held_out * DAY_NS
    for period in (begin_ns, split_ns), (split_ns, end_ns):
        _check_gaps(model, *period)
    model, recorded = _fit_metrics(current, model, begin_ns, days)
    space = _SearchSpace(current, model, range(begin_ns, split_ns, 5 * MINUTE_NS), recorded, goal.replicas_min)
    model, stresses = recorded.fit_model(days - held_out), recorded.build_stress_models()
    best, unknown = current, float((recorded.is_capped | recorded.is_at_limit).mean())
    if unknown <= UNKNOWN_MAX:
        on_stage(f"searching {days - held_out} days")
        batch = BatchModel(current, coarsen(model), begin_ns, days - held_out)
        ranked = _search(current, space, batch, goal.objective)
        # A candidate that is meant to serve more load must not need the allowance.
        allowed = STRESS_LOSS_MAX if goal.objective == "cost" else 0
        best = next(iter(_keep_robust(current, ranked, stresses, begin_ns, days - held_out, allowed)), current)
    on_stage(f"validating on {held_out} days")
    before = measure_days(current, model, split_ns, held_out)
    after = before if best is current else measure_days(best, model, split_ns, held_out)
    retargeted = space.vary_target(current, _FINE_TARGETS)
    frontier = BatchModel(current, model, split_ns, held_out).score(retargeted)
    targets = [item.metrics[space.index] for item in retargeted]
    unserved = frontier.lost.sum(axis=1) / (frontier.demand.sum() or 1)
    points = list(zip(targets, frontier.pod_hours.tolist(), unserved.tolist(), strict=True))
    actual = recorded.get_actual_pod_hours(held_out)
    if unknown > UNKNOWN_MAX:
        rejection = f"the real demand is unknown for {unknown:.0%} of the time; follow the warnings and tune again"
    elif best is not current:
        rejection = find_rejection(before, after, frontier, goal.objective)
        rejection = rejection or find_model_error(Totals.sum(before), Totals.sum(after), actual, goal.objective)
        if not rejection and not _keep_robust(current, [best], stresses, split_ns, held_out, STRESS_LOSS_MAX):
            rejection = "the best candidate serves less load if peaks are sharper or pods are slower than recorded"
    elif goal.objective == "service" and Totals.sum(before).unserved <= UNSERVED_MIN and not unknown:
        rejection = "they already serve nearly all load; to look for savings, use --objective cost"
    else:
        rejection = "no candidate within the evidence of the history was clearly better on most days"
    return Tuning(best, rejection, days - held_out, before, after, points, recorded, actual)


def _fit_metrics(
    current: Autoscaler, model: WorkloadModel, begin_ns: int, days: int
) -> tuple[WorkloadModel, RecordedLoad]:
    """Return the model without the load on memory, and its history. Raise TuningError if a metric does not fit."""
    load_keys = set(map(load_key, get_load_metrics(current)))
    for metric in current.metrics:
        key = load_key(metric)
        if has_value_target(metric):
            reason = "history does not show how a Value metric responds to pods; use AverageValue"
        elif _BACKLOG_OR_DELAY.search(key.rpartition("/")[2].lower()) and not _RATE.search(key.lower()):
            reason = "its name suggests a queue length or a delay, which depends on the pods; only rates can be tuned"
        elif isinstance(metric, ObjectMetric | ExternalMetric) and not model.loads[key].is_capacity_known:
            reason = f"it may be a queue length, which depends on the pods; if it is a rate, add --capacity {key}=RATE"
        else:
            continue
        raise TuningError(f"cannot tune {key}: {reason}")
    if not load_keys:
        raise TuningError(NO_METRIC)
    # More pods rarely reduce the memory of each. Memory can only add replicas, so it is safe to leave out while idle.
    ignored = {key: demand for key, demand in model.loads.items() if key not in load_keys}
    idle = {key: replace(demand, scale=0, is_capacity_known=True) for key, demand in ignored.items()}
    model = replace(model, loads={**model.loads, **idle})
    recorded = RecordedLoad(current, model, begin_ns, days)
    for key, demand in ignored.items():
        if recorded.get_sustained_load(demand) > demand.target:
            raise TuningError(f"cannot tune {key}: it reaches its target, and history does not show how it responds")
    return model, recorded


def get_gain(old: Totals, new: Totals, objective: Objective) -> float:
    """Return the fraction of the pod-hours or of the unserved load that a candidate saves."""
    if objective == "cost":
        return 1 - new.pod_hours / (old.pod_hours or 1)
    return 1 - max(new.unserved, UNSERVED_MIN) / max(old.unserved, UNSERVED_MIN)


def find_model_error(old: Totals, new: Totals, actual_pod_hours: float | None, objective: Objective) -> str:
    """Return the reason why the model is too inaccurate to support a candidate's gain, or an empty string."""
    allowed = min(get_gain(old, new, objective), MODEL_ERROR_MAX)
    if actual_pod_hours is None or abs(old.pod_hours - actual_pod_hours) <= allowed * actual_pod_hours:
        return ""
    return (
        f"simulated and actual pod-hours differ by more than {allowed:.1%}, so the gain is uncertain; "
        "check the assumptions, and use --since to leave out earlier settings"
    )


def _keep_robust(
    current: Autoscaler,
    candidates: list[Autoscaler],
    stresses: Sequence[WorkloadModel],
    begin_ns: int,
    days: int,
    allowed: float,
) -> list[Autoscaler]:
    """Return the candidates that lose at most `allowed` more load than the current settings in every stress model."""
    for model in stresses:
        if candidates:
            unserved = BatchModel(current, model, begin_ns, days).score([current, *candidates]).unserved
            candidates = list(compress(candidates, unserved[1:] <= unserved[0] + allowed))
    return candidates


def measure_days(
    autoscaler: Autoscaler, model: WorkloadModel, begin_ns: int, days: int, warm_up_ns: int = WARM_UP_NS
) -> list[Totals]:
    """Run the real algorithm and return the result of each day from `begin_ns`."""
    simulation = Simulation(autoscaler, model, model.initial_replicas(autoscaler, begin_ns - warm_up_ns))
    steps = simulation.steps(begin_ns + days * DAY_NS, begin_ns - warm_up_ns)
    by_day = groupby(steps, lambda step: (step.t_ns - begin_ns) // DAY_NS)
    return [Totals.sum([_measure_step(step) for step in group]) for day, group in by_day if day >= 0]


def _measure_step(step: Step) -> Totals:
    interval = step.interval
    return Totals(interval.replica_s / 3600, interval.lost_s / 3600, interval.load_s / 3600, step.decision.rescales)


def find_rejection(before: Sequence[Totals], after: Sequence[Totals], frontier: Scores, objective: Objective) -> str:
    """Return the reason why a candidate fails on the validation days, or an empty string."""
    for day, (old, new) in enumerate(zip(before, after, strict=True), 1):
        if new.unserved > max(old.unserved * SAME, UNSERVED_MIN):
            return f"the best candidate served less load on validation day {day}"
        if objective == "cost" and new.pod_hours > old.pod_hours:
            return f"the best candidate cost more on validation day {day}"
    old, new = Totals.sum(before), Totals.sum(after)
    required = 1 - GAIN_MIN[objective]
    if objective == "cost":
        return "" if new.pod_hours < required * old.pod_hours else "the saving on the validation days is too small"
    if new.pod_hours > SAME * old.pod_hours:
        return f"the best candidate cost over {SAME - 1:.0%} more on the validation days"
    if max(new.unserved, UNSERVED_MIN) > required * old.unserved:
        return "the gain on the validation days is too small"
    if new.pod_hours > old.pod_hours and frontier.quality(new.pod_hours, new.unserved) > required:
        return "the gain on the validation days came mostly from using more pods"
    return ""


def _check_gaps(model: WorkloadModel, begin_ns: int, end_ns: int) -> None:
    for key, demand in model.loads.items():
        gaps = demand.curve.gaps(end_ns) if isinstance(demand.curve, Samples) else []
        missing = sum(max(at_ns + length_ns - max(at_ns, begin_ns), 0) for at_ns, length_ns in gaps) / (
            end_ns - begin_ns
        )
        if missing > MISSING_MAX:
            days = f"days {begin_ns // DAY_NS + 1} to {end_ns // DAY_NS}"
            raise TuningError(f"not enough history: {missing:.0%} of {key} is missing on {days}; choose another period")


class _SearchSpace:
    """The candidates for one HPA. Only the metric at `index`, which needs the most pods, gets another target."""

    def __init__(
        self, current: Autoscaler, model: WorkloadModel, times_ns: range, recorded: RecordedLoad, lowest: int | None
    ) -> None:
        demands = {current.metrics.index(item): model.loads[load_key(item)] for item in get_load_metrics(current)}
        self.index = max(demands, key=lambda index: sum(map(demands[index].at, times_ns)) / demands[index].target)
        self._current, self._demand = current, demands[self.index]
        typical = np.quantile([model.pods_at_target(t_ns) for t_ns in times_ns], (0.1, 0.25, 0.4, 0.5))
        self._sustained = recorded.get_sustained_load(self._demand, allow_simulated=False)
        self._is_capacity_known = all(demand.is_capacity_known for demand in demands.values())
        # minReplicas may be there for availability or a quorum, which the simulation does not measure.
        lowest = current.replicas_min if lowest is None else min(lowest, current.replicas_min)
        bounded = (min(max(math.ceil(pods), lowest), current.spec.replicas_max) for pods in typical)
        self._minimums = list(dict.fromkeys((current.replicas_min, *bounded)))

    def vary_settings(self) -> Iterator[Autoscaler]:
        """Yield the combinations of behavior, tolerance and minReplicas. Scale-up policies and windows are kept."""
        spec = self._current.spec
        base = spec.behavior or Behavior(DEFAULT_RULES_UP, DEFAULT_RULES_DOWN)
        tolerances = [(base.scale_up.tolerance, base.scale_down.tolerance)]
        # Tolerances move the thresholds of all metrics, but only the thresholds of one are checked against capacity.
        is_checked = self._is_capacity_known and len(self._current.metrics) == 1
        if self._current.settings.gates.configurable_tolerance and is_checked:
            tolerances += _TOLERANCES
        alternatives = () if base.scale_down.select == "Disabled" else _SCALE_DOWN_RULES
        for rules, (up, down), minimum in product((base.scale_down, *alternatives), tolerances, self._minimums):
            behavior = Behavior(replace(base.scale_up, tolerance=up), replace(rules, tolerance=down))
            yield replace(
                self._current,
                spec=replace(spec, replicas_min=minimum, behavior=spec.behavior if behavior == base else behavior),
            )

    def vary_target(self, candidate: Autoscaler, count: int) -> list[Autoscaler]:
        """Return the candidate with `count` ascending targets, which may repeat."""
        metric = self._current.metrics[self.index]
        amount = get_effective_target(metric).amount
        demand, highest = self._demand, float(amount)
        if self._is_capacity_known:
            # Pods must exceed target × (1 + tolerance) to cause a scale-up, so they must be known to reach that load.
            shown = max(AT_LIMIT * self._sustained, demand.target * (1 + tolerances_for_hpa(self._current).up))
            threshold = min(shown, AT_LIMIT * demand.capacity)
            highest *= min(threshold / (1 + tolerances_for_hpa(candidate).up), 0.9 * demand.capacity) / demand.target
        if get_effective_target(metric).field == "averageUtilization":
            highest = min(highest, max(amount, 90))  # Usage above the request is not guaranteed.
        unit = 10 ** max(len(str(amount)) - 3, 0)
        amounts = np.linspace(0.75 * min(amount, highest), highest, count)
        return [with_target(candidate, self.index, max(int(item / unit + 1e-6), 1) * unit) for item in amounts]


def _search(current: Autoscaler, space: _SearchSpace, batch: BatchModel, objective: Objective) -> list[Autoscaler]:
    """Return the candidates that are clearly better than the current settings, best first.

    All settings are ranked by interpolating between a few targets. The best of them are tried with every target.
    """
    settings = list(space.vary_settings())
    coarse = batch.score([current, *(item for each in settings for item in space.vary_target(each, _COARSE_TARGETS))])
    goals, limits = (ratios[1:].reshape(len(settings), -1) for ratios in _compare(coarse, objective))
    estimates = [
        np.interp(1, np.sort(limit), np.log(goal[np.argsort(limit)]), left=math.inf)
        for goal, limit in zip(goals, limits, strict=True)
    ]
    finalists = [settings[index] for index in (0, *np.argsort(estimates, kind="stable")[:_FINALISTS])]
    candidates = [current, *(item for each in finalists for item in space.vary_target(each, _FINE_TARGETS))]
    fine = batch.score(candidates)
    goals, limits = _compare(fine, objective)
    worse_days = fine.lost > np.maximum(fine.lost[0] * SAME, fine.demand * UNSERVED_MIN)
    is_eligible = (limits <= 1) & (goals < 1 - GAIN_MIN[objective]) & (worse_days.mean(axis=1) <= 1 / 4)
    return [candidates[index] for index in np.lexsort((limits, goals)) if is_eligible[index]]


def _compare(scores: Scores, objective: Objective) -> tuple[Array, Array]:
    """Return the ratios to minimize and the ratios that must not exceed 1, relative to the first configuration."""
    cost, unserved = (scores.pod_hours + 1) / (scores.pod_hours[0] + 1), scores.unserved / scores.unserved[0]
    # One step of the target changes the cost by more than 1%, so an exact match is rarely possible.
    return (unserved, cost / 1.02) if objective == "service" else (cost, unserved)
