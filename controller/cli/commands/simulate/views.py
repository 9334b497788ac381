"""Format simulations as text, JSON Lines or an HTML report."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from controller.algorithm.result import Decision, Written
from controller.api.spec import Autoscaler
from controller.cli.variants import assign_letters, collapse_syncs
from controller.tools import timeline
from controller.tools.charts.figures import build_comparison_figure, build_timeline_figure
from controller.tools.charts.report import Section, Table, render_report
from controller.tools.formatting import plural
from controller.tools.recording.format_v2 import build_outcome
from controller.tools.simulation.loop import SimulationSummary, Step, SummaryBuilder
from controller.tools.simulation.saturation import Saturation
from controller.tools.summary import Point, build_point
from controller.util.duration import format_duration
from controller.util.timestamps import NANOSECONDS

HEADERS: Final = ("REPLICAS", "MEAN", "POD-HOURS", "UP", "DOWN", "REVERSALS", "OVERLOADED", "PEAK", "UNSERVED")
_DEFINITIONS: Final = {
    "Replicas, mean": "The lowest, highest and average replica count.",
    "Pod-hours": "Replicas multiplied by time, as a measure of cost.",
    "Up, down": "The number of scale-ups and scale-downs.",
    "Reversals": "Rescales in the opposite direction to the previous rescale.",
    "Overloaded": "The time during which the load per ready pod was more than 10% above the target.",
    "Peak": "The highest load per ready pod, relative to the target.",
    "Unserved": "The share of the load that exceeded the capacity of the ready pods.",
    "Demand": "The number of pods that would serve the load at exactly the baseline's target.",
}

Syncs = Iterable[tuple[Step, ...]]


def format_assumptions(notes: Sequence[str]) -> list[str]:
    """Format the model's assumptions as a list."""
    return ["Assumptions:", *(f"  - {note}" for note in notes)]


def format_labels(labels: Sequence[str]) -> list[str]:
    """List the variants with their letters, if there are several."""
    lettered = assign_letters(labels)
    return ["Variants:", *(f"  {letter}: {label}" for letter, label in lettered)] if len(labels) > 1 else []


def build_objects(
    key: str,
    labels: Sequence[str],
    syncs: Syncs,
    builders: Sequence[SummaryBuilder],
    notes: Sequence[str],
    saturation: Saturation,
) -> Iterator[dict[str, object]]:
    """Yield one object per sync and variant, then one summary per variant."""
    tags = [{"variant": label} if len(labels) > 1 else {} for label in labels]
    for steps in syncs:
        for tag, step in zip(tags, steps, strict=True):
            yield {
                "simulation": key,
                "t": step.t_ns / NANOSECONDS,
                "podsNeeded": round(step.load, 3),
                "ready": step.ready,
                "replicas": step.decision.replicas,
                "desired": step.decision.desired,
                "why": timeline.format_reasons(step.decision),
                "outcome": build_outcome(step.conclusion),
                **tag,
            }
    for tag, builder in zip(tags, builders, strict=True):
        yield {
            "simulation": key,
            "summary": builder.summary(),
            "assumptions": notes,
            "warnings": saturation.list_warnings(),
            **tag,
        }


def timeline_lines(syncs: Syncs) -> Iterator[str]:
    """Yield a line for each sync that rescales or is limited differently from the previous sync."""

    def format_syncs() -> Iterator[list[str]]:
        previous = None
        for [step] in syncs:
            current = _constraint_key(step.decision)
            yield [_format_step(step)] if step.conclusion.scaled_to is not None or current != previous else []
            previous = current

    yield f"{'TIME':>9}  {'NEEDED':>6}  {'READY':>5}  {'OF TARGET':>9}  {'REPLICAS':<12}  REASON"
    yield from collapse_syncs(format_syncs(), "a change")


def _format_step(step: Step) -> str:
    return (
        f"{_format_time_and_load(step)}  {step.ready:>5}  {_format_ratio(step.decision):>9}  "
        f"{timeline.format_change(step.conclusion.scaled_to, step.decision):<12}  "
        f"{timeline.format_reasons(step.decision)}"
    )


def comparison_lines(labels: Sequence[str], syncs: Syncs) -> Iterator[str]:
    """Yield a line for each sync in which any variant rescales, with one column per variant."""
    yield f"{'TIME':>9}  {'NEEDED':>6}" + "".join(f"  {letter:<9}" for letter, _ in assign_letters(labels)).rstrip()
    yield from collapse_syncs(map(_format_rescales, syncs), "a change")


def _format_rescales(steps: Sequence[Step]) -> list[str]:
    if all(step.conclusion.scaled_to is None for step in steps):
        return []
    changes = (f"  {timeline.format_change(step.conclusion.scaled_to, step.decision):<9}" for step in steps)
    return [f"{_format_time_and_load(steps[0])}{''.join(changes)}".rstrip()]


def summary_lines(builders: Sequence[SummaryBuilder]) -> Iterator[str]:
    """Summarize a single variant in sentences, or several variants in a table."""
    summaries = [builder.summary() for builder in builders]
    for letter, item in assign_letters(summaries):
        if item.raised_s or item.extensions:
            prefix = f"{letter}: " if len(summaries) > 1 else ""
            last = "".join(f"; at the end, {text}" for text in item.extensions)
            yield f"{prefix}extensions added replicas for {_format_seconds(item.raised_s)}{last}"
    if len(summaries) == 1:
        yield from _describe_summary(summaries[0])
        return
    rows = [("", *HEADERS), *((f"{letter}:", *cells(item)) for letter, item in assign_letters(summaries))]
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    for row in rows:
        yield "  ".join(f"{cell:>{width}}" for cell, width in zip(row, widths, strict=True))


def cells(summary: SimulationSummary) -> tuple[str, ...]:
    """Format a summary as the table cells for `HEADERS`."""
    return (
        f"{summary.replicas_least} to {summary.replicas_most}",
        f"{summary.replicas_mean:.1f}",
        f"{summary.pod_hours:.1f}",
        str(summary.scale_ups),
        str(summary.scale_downs),
        str(summary.reversals),
        _format_seconds(summary.short_s),
        "none ready" if summary.worst is None else f"{summary.worst:.0%}",
        f"{summary.lost:.3%}",
    )


def _describe_summary(summary: SimulationSummary) -> Iterator[str]:
    yield (
        f"{summary.replicas_least} to {summary.replicas_most} replicas, {summary.replicas_mean:.1f} on average, "
        f"{summary.pod_hours:.1f} pod-hours; scaled up {_format_times(summary.scale_ups)} and down "
        f"{_format_times(summary.scale_downs)}, with {summary.reversals} {plural('reversal', summary.reversals)}"
    )
    worst = "no pod was ready" if summary.worst is None else f"pods ran at {summary.worst:.0%} of the target"
    yield (
        f"above the target for {_format_seconds(summary.short_s)} of {_format_seconds(summary.duration_s)}; "
        f"at the peak, {worst}; {summary.lost:.3%} of the load exceeded the pods' capacity"
    )


def _constraint_key(decision: Decision) -> tuple[object, ...]:
    """Return a key that is equal for decisions with the same code path and constraints."""
    stabilization = decision.stabilization
    limit = decision.limit
    is_stabilized = stabilization is not None and stabilization.stabilized != stabilization.desired
    return decision.path, is_stabilized, decision.forbidden_window is None, None if limit is None else limit.reason


def _format_time_and_load(step: Step) -> str:
    return f"{format_duration(step.t_ns):>9}  {step.load:>6.1f}"


def _format_ratio(decision: Decision) -> str:
    highest = timeline.get_highest_ratio(decision)
    return "?" if highest is None else f"{highest:.0%}"


def _format_times(count: int) -> str:
    return f"{count} {plural('time', count)}"


def _format_seconds(time_s: float) -> str:
    return format_duration(round(time_s * NANOSECONDS))


class SimulationReport:
    """Collects simulation steps and renders them as HTML."""

    def __init__(self, variants: Mapping[str, Autoscaler], start_ns: int) -> None:
        """Take the variants by label. `start_ns` is the load's wall-clock start, or 0 to show elapsed time."""
        self._specs = {f"{letter}: {label}": hpa.spec for letter, (label, hpa) in assign_letters(variants.items())}
        self._points: dict[str, list[Point]] = {name: [] for name in self._specs}
        self._start_ns = start_ns
        self._demand: list[float] = []

    def add(self, steps: Sequence[Step]) -> None:
        """Add one sync, with a step for each variant."""
        self._demand.append(round(steps[0].load, 3))
        for (name, spec), step in zip(self._specs.items(), steps, strict=True):
            write = None if step.conclusion.scaled_to is None else Written()
            point = build_point(self._start_ns + step.t_ns, spec, (), step.decision, write)
            self._points[name].append(replace(point, ready=step.ready))

    def render(self, title: str, description: str, builders: Sequence[SummaryBuilder]) -> str:
        """Render the report, with one summary row per variant."""
        elapsed = not self._start_ns
        variants = self._points.items()
        rows = [(name, *cells(builder.summary())) for name, builder in zip(self._points, builders, strict=True)]
        table = Table(("Variant", *map(str.capitalize, HEADERS)), rows)
        times_ms = [point.at_ms for point in next(iter(self._points.values()))]
        replicas = {name: [point.replicas for point in points] for name, points in variants}
        comparison = build_comparison_figure(times_ms, replicas, elapsed=elapsed) if len(variants) > 1 else None
        sections = [Section("Summary", description.splitlines(), comparison, table, _DEFINITIONS)]
        for name, points in variants:
            figure = build_timeline_figure(points, {"Demand": self._demand}, elapsed=elapsed)
            sections.append(Section(name, figure=figure))
        return render_report(title, sections)
