"""Compare variants with the recorded decisions, as text or as a self-contained HTML report."""

from collections import Counter
from collections.abc import Iterator, Sequence
from statistics import fmean
from typing import Final

import msgspec

from controller.algorithm.result import MetricFailure
from controller.tools.charts.figures import build_timeline_figure, format_utc
from controller.tools.charts.report import Section, Table, render_report
from controller.tools.recording.replay import Frame, ReplayedSync
from controller.tools.recording.replay_v1 import NOT_RECORDED
from controller.tools.summary import Point, build_point
from controller.tools.timeline import format_reasons
from controller.tools.variants import Variant

CAVEAT = (
    "Recorded replicas, pods and load do not react to changed decisions: "
    "each sync shows only the decision for the recorded inputs."
)


class VariantDecision(msgspec.Struct, frozen=True):
    """A variant's desired replicas at one sync. `delta` is relative to the recording, or None without both counts."""

    desired: int | None
    delta: int | None
    differs: bool
    reason: str
    needs_missing_metric: bool

    def format(self) -> str:
        """Format the count with its difference from the recording, such as `5 (+2)`."""
        return format_count(self.desired) + (f" ({self.delta:+d})" if self.delta else "")


class ComparedSync(msgspec.Struct, frozen=True):
    """The current replicas, the recorded desired replicas and each variant's decision at one sync."""

    hpa: str
    t: float
    replicas: int | None
    desired: int | None
    variants: tuple[VariantDecision, ...]

    @property
    def differs(self) -> bool:
        """Whether any variant differs from the recording."""
        return any(variant.differs for variant in self.variants)


def compare_variants(frame: Frame) -> ComparedSync:
    """Compare a frame's variants with its first entry, which must be the recorded configuration."""
    recorded, *others = frame.syncs
    desired = recorded.decision.desired
    variants = tuple(_compare(desired, sync) for sync in others)
    return ComparedSync(frame.hpa, frame.t, recorded.decision.replicas, desired, variants)


def _compare(recorded: int | None, sync: ReplayedSync) -> VariantDecision:
    desired = sync.decision.desired
    delta = None if desired is None or recorded is None else desired - recorded
    results = () if sync.decision.evaluation is None else sync.decision.evaluation.results
    is_missing = any(isinstance(result, MetricFailure) and NOT_RECORDED.message in result.error for result in results)
    return VariantDecision(desired, delta, desired != recorded, format_reasons(sync.decision), is_missing)


class VariantStats:
    """Running totals of one variant's differences from the recording.

    Attributes:
        syncs, differing: The number of syncs, and the number that differ.
        missing_metrics: The number of syncs that needed a metric that was not recorded.
        first: The first differing row.
    """

    def __init__(self, index: int) -> None:
        """Track the variant at `index` in `ComparedSync.variants`."""
        self.index = index
        self.syncs = self.differing = self.missing_metrics = 0
        self.first: ComparedSync | None = None
        self._syncs_by_delta = Counter[int]()

    def add(self, row: ComparedSync) -> None:
        """Count one sync."""
        variant = row.variants[self.index]
        self.syncs += 1
        self.missing_metrics += variant.needs_missing_metric
        if variant.delta is not None:
            self._syncs_by_delta[variant.delta] += 1
        if variant.differs:
            self.differing += 1
            self.first = self.first or row

    def describe_agreement(self) -> str:
        """Summarize a variant that never differs."""
        if self.syncs and not self._syncs_by_delta:
            return f"cannot compare: none of the {self.syncs} syncs computed a replica count"
        return f"the same replicas in {self._describe_scope()}"

    def describe_range(self) -> str:
        """Summarize the range of the differences and their average over all comparable syncs."""
        deltas = sorted(filter(None, self._syncs_by_delta))
        if not deltas:
            return "only one side computed a replica count"
        span = f"{deltas[0]:+d} to {deltas[-1]:+d}" if deltas[1:] else f"{deltas[0]:+d}"
        average = fmean(self._syncs_by_delta.elements())
        return f"by {span} replicas, {average:+.2f} on average over {self._describe_scope()}"

    def _describe_scope(self) -> str:
        if (compared := self._syncs_by_delta.total()) == self.syncs:
            return f"all {self.syncs} syncs" if self.syncs != 1 else "the only sync"
        return f"the comparable syncs ({compared} of {self.syncs})"


CHARTS_MAX: Final = 60
SYNCS_MAX: Final = 20_000
ROWS_MAX: Final = 200


class _Chart:
    """The chart and table data of one HPA."""

    def __init__(self, variants: int, syncs_max: int) -> None:
        self._syncs_max = syncs_max
        self.points: list[Point] = []
        self.variant_replicas: list[list[int | None]] = [[] for _ in range(variants)]
        self.variant_stats = [VariantStats(index) for index in range(variants)]
        self.rows: list[list[str]] = []
        self.differing = self.omitted = 0

    def add(self, frame: Frame) -> None:
        """Count a sync, and keep its point and its table row unless a limit is reached."""
        row = compare_variants(frame)
        for stats in self.variant_stats:
            stats.add(row)
        self.differing += row.differs
        if len(self.points) >= self._syncs_max:
            self.omitted += 1
            return
        inputs = frame.inputs
        decision = frame.syncs[0].decision
        point = build_point(inputs.now.wall_ns, inputs.autoscaler.spec, inputs.observation.pods, decision, frame.write)
        self.points.append(point)
        for column, variant in zip(self.variant_replicas, row.variants, strict=True):
            column.append(variant.desired)
        if row.differs and len(self.rows) < ROWS_MAX:
            cells = [format_utc(point.at_ms), format_count(row.replicas), format_count(row.desired)]
            cells += [item.format() for item in row.variants]
            self.rows.append([*cells, "\n".join(item.reason for item in row.variants if item.differs)])


class Report:
    """An HTML report builder. The first entry of each frame must be the recorded configuration."""

    def __init__(self, variants: Sequence[Variant], *, syncs_max: int = SYNCS_MAX) -> None:
        """Compare `variants` with the recording, plotting at most `syncs_max` syncs per HPA."""
        self._variants = tuple(variants)
        self._syncs_max = syncs_max
        self._recordings: list[str] = []
        self._charts: dict[tuple[int, str], _Chart] = {}
        self._not_drawn: set[tuple[int, str]] = set()
        self._notes: list[str] = []

    def begin(self, recording: str) -> None:
        """Start the next recording. Names need not be unique."""
        self._recordings.append(recording)

    def add(self, frame: Frame) -> None:
        """Add a sync."""
        key = len(self._recordings), frame.hpa
        if key not in self._charts and len(self._charts) < CHARTS_MAX:
            self._charts[key] = _Chart(len(self._variants), self._syncs_max)
        if key in self._charts:
            self._charts[key].add(frame)
        else:
            self._not_drawn.add(key)

    def add_warning(self, text: str) -> None:
        """Add a warning to the top of the report."""
        self._notes.append(text)

    def partial(self) -> list[str]:
        """Return warnings about data omitted to limit the report's size."""
        more = len(self._not_drawn)
        lines = [f"partial: {more} more HPAs are not drawn; choose one with --name"] if more else []
        for (_, hpa), chart in self._charts.items():
            if chart.omitted:
                lines.append(f"partial: the last {chart.omitted} syncs of {hpa} are not drawn")
        return lines

    def render_html(self, title: str) -> str:
        """Render the HTML document."""
        sections = []
        for (count, hpa), chart in self._charts.items():
            labels = [variant.label for variant in self._variants]
            lines = dict(zip((f"Desired with {label}" for label in labels), chart.variant_replicas, strict=True))
            table = Table(("Time (UTC)", "Current", "Desired", *labels, "Reason"), chart.rows)
            paragraphs = list(self._describe(self._recordings[count - 1], chart))
            sections.append(Section(hpa, paragraphs, build_timeline_figure(chart.points, lines), table))
        return render_report(title, sections, [*([CAVEAT] if self._variants else []), *self._notes, *self.partial()])

    def _describe(self, recording: str, chart: _Chart) -> Iterator[str]:
        start = format_utc(chart.points[0].at_ms)
        end = format_utc(chart.points[-1].at_ms)
        yield f"Recording {recording}: {len(chart.points)} syncs from {start} to {end} UTC."
        for variant, stats in zip(self._variants, chart.variant_stats, strict=True):
            text = (
                stats.describe_agreement()
                if stats.first is None
                else f"differs in {stats.differing} of {stats.syncs} syncs; {stats.describe_range()}"
            )
            if stats.missing_metrics:
                text += f"; partial: {stats.missing_metrics} syncs need a metric that was not recorded"
            yield f"{variant.label}: {text}"
        if chart.differing > len(chart.rows):
            yield f"partial: only the first {len(chart.rows)} differing syncs are listed"


def format_count(replicas: int | None) -> str:
    """Format a replica count that may be unknown."""
    return "?" if replicas is None else str(replicas)
