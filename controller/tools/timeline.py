"""Format a replayed or simulated sync as one line."""

import math
from typing import Final

from controller.algorithm.details import PerPodDetails
from controller.algorithm.result import Decision, MetricFailure, Path, Proposal
from controller.tools.formatting import strip_selector

BAR_MAX: Final = 24
"""The width of the replica bar, at one character per replica."""


def format_line(t_s: float, scaled_to: int | None, decision: Decision, hpa: str = "", *, bars: bool = False) -> str:
    """Format the time, optional HPA name, replica change, optional bar and reasons."""
    name_column = f"{hpa:<24} " if hpa else ""
    bar = f"{format_bar(decision.replicas or 0, scaled_to):<{BAR_MAX}} " if bars else ""
    return (
        f"{format_time(t_s):>9}  {name_column}{format_change(scaled_to, decision):<13} {bar}{format_reasons(decision)}"
    )


_LIMITS: Final = {
    "TooManyReplicas": "maxReplicas is",
    "TooFewReplicas": "minReplicas is",
    "ScaleUpLimit": "the rate limit allows",
    "ScaleDownLimit": "the rate limit allows",
}


def format_bar(replicas: int, scaled_to: int | None) -> str:
    """Draw the replicas that stay (█), are added (▒) and are removed (·), up to `BAR_MAX`."""
    after = replicas if scaled_to is None else scaled_to
    blocks = min(replicas, after, BAR_MAX), min(after, BAR_MAX), min(replicas, BAR_MAX)
    stay = blocks[0]
    added = blocks[1] - blocks[0]
    removed = blocks[2] - blocks[0]
    bar = "█" * stay + "▒" * added + "·" * removed
    return bar if max(replicas, after) <= BAR_MAX else bar[:-1] + "…"


def format_time(t_s: float) -> str:
    """Format seconds, with one decimal place if the value is fractional."""
    return f"{t_s:.0f} s" if t_s == int(t_s) else f"{t_s:.1f} s"


def format_change(scaled_to: int | None, decision: Decision) -> str:
    """Format the replicas as `3`, `3 → 5`, or `3 ✗ 5` if the rescale was not applied."""
    replicas = "?" if decision.replicas is None else str(decision.replicas)
    if scaled_to is not None:
        return f"{replicas} → {scaled_to}"
    return f"{replicas} ✗ {decision.desired}" if decision.rescales else replicas


def format_reasons(decision: Decision) -> str:
    """Summarize the proposal, stabilization, limits, extensions and errors of a decision."""
    effects = "".join(f"; {effect.name}: {effect.message}" for effect in decision.effects)
    if decision.path is not Path.METRICS:
        return f"{decision.path.value}{_format_errors(decision)}{effects}"
    assert decision.evaluation is not None  # noqa: S101  # Always set on this path.
    name = f" ({strip_selector(decision.evaluation.name)})" if len(decision.evaluation.results) > 1 else ""
    parts = [f"metrics want {decision.evaluation.replicas}{name}"]
    stabilization = decision.stabilization
    limit = decision.limit
    if stabilization is not None and stabilization.stabilized != stabilization.desired:
        side = "up" if stabilization.stabilized < stabilization.desired else "down"
        parts.append(f"the scale-{side} window keeps {stabilization.stabilized}")
    if limit is not None and limit.reason != "DesiredWithinRange":
        parts.append(f"{_LIMITS.get(limit.reason, limit.reason)} {limit.limited}")
    if decision.forbidden_window is not None:
        parts.append(f"waiting for the scale-{decision.forbidden_window.direction} forbidden window")
    if decision.lifted_to_min:
        parts.append(f"raised from zero to minReplicas {decision.desired}")
    return "; ".join(parts) + effects + _format_errors(decision)


def _format_errors(decision: Decision) -> str:
    if decision.evaluation is not None:
        failed = [result.error for result in decision.evaluation.results if isinstance(result, MetricFailure)]
        return "".join(f"; failed: {error}" for error in failed)
    return f": {decision.error}" if decision.error else ""


def get_highest_ratio(decision: Decision) -> float | None:
    """Return the highest finite usage ratio, or None. Ratios can be infinite or NaN at zero replicas."""
    results = () if decision.evaluation is None else decision.evaluation.results
    details = [result.details for result in results if isinstance(result, Proposal)]
    ratios = (item.usage.ratio if isinstance(item, PerPodDetails) else item.ratio for item in details)
    return max(filter(math.isfinite, ratios), default=None)
