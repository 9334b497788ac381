"""Render a replay as a self-contained HTML report, with one chart per HPA."""

import html
from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec

from controller.algorithm.result import Decision
from controller.analysis.html_report import COLORS, STEPS, layout, render_page, trace
from controller.analysis.recording import timeline
from controller.analysis.recording.source import Frame
from controller.analysis.recording.variant_diff import CAVEAT, Row, VariantStats, compare_variants
from controller.analysis.recording.variants import Variant

CHARTS_MAX: Final = 60
SYNCS_MAX: Final = 20_000
ROWS_MAX: Final = 200
_GREYS: Final = ("#333333", "#7f7f7f", "#0b5394", "#b45f06")


class _Chart(msgspec.Struct):
    """The chart and table data of one HPA."""

    times: list[float] = []
    replicas: list[int | None] = []
    recorded: list[int | None] = []
    variant_replicas: list[list[int | None]] = []
    ratios: dict[str, list[float | None]] = {}
    rows: list[Row] = []
    variant_stats: list[VariantStats] = []
    differing: int = 0
    omitted: int = 0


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
        chart = self._charts.get(key)
        if chart is None:
            if len(self._charts) >= CHARTS_MAX:
                self._not_drawn.add(key)
                return
            variant_stats = [VariantStats(index) for index in range(len(self._variants))]
            chart = self._charts[key] = _Chart(
                variant_replicas=[[] for _ in self._variants], variant_stats=variant_stats
            )
        row = compare_variants(frame)
        for stats, sync in zip(chart.variant_stats, frame.syncs[1:], strict=True):
            stats.add(row, sync.decision)
        chart.differing += row.differs
        if len(chart.times) >= self._syncs_max:
            chart.omitted += 1
            return
        _append_row(chart, row, frame.syncs[0].decision)

    def note(self, text: str) -> None:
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

    def page(self, title: str) -> str:
        """Render the HTML document."""
        charts = {f"chart-{number}": self._build_figure(chart) for number, chart in enumerate(self._charts.values())}
        return render_page(title, "\n".join(self._render_body()), charts)

    def _render_body(self) -> Iterator[str]:
        if self._variants:
            yield f"<p><strong>{html.escape(CAVEAT)}</strong></p>"
        yield from (f'<p class="note">{html.escape(note)}</p>' for note in (*self._notes, *self.partial()))
        for number, ((count, hpa), chart) in enumerate(self._charts.items()):
            recording = html.escape(self._recordings[count - 1])
            yield f"<h2>{html.escape(hpa)}</h2><p>recording {recording}, {len(chart.times)} syncs</p>"
            yield f'<div class="chart" id="chart-{number}"></div>'
            yield from self._render_differences(chart)

    def _render_differences(self, chart: _Chart) -> Iterator[str]:
        for variant, stats in zip(self._variants, chart.variant_stats, strict=True):
            first = stats.first
            text = (
                stats.describe_agreement()
                if first is None
                else f"differs in {stats.differing} of {stats.syncs} syncs, first at {timeline.format_time(first.t)}; "
                f"{stats.describe_range()}"
            )
            if stats.missing_metrics:
                text += f"; partial: {stats.missing_metrics} syncs need a metric that was not recorded"
            yield f"<p><b>{html.escape(variant.label)}</b>: {text}</p>"
        if not chart.rows:
            return
        heads = "".join(f'<th class="n">{html.escape(variant.label)}</th>' for variant in self._variants)
        yield "<details open><summary>Differing syncs</summary><table>"
        yield '<tr><th class="n">time</th><th class="n">replicas</th><th class="n">recorded</th>'
        yield f"{heads}<th>reason</th></tr>"
        for row in chart.rows:
            yield _render_row(row)
        yield "</table></details>"
        if chart.differing > len(chart.rows):
            yield f'<p class="note">partial: only the first {len(chart.rows)} differing syncs are listed</p>'

    def _build_figure(self, chart: _Chart) -> dict[str, Any]:
        lines: list[dict[str, Any]] = [
            trace("current replicas", chart.times, chart.replicas, {**STEPS, "color": "#aaaaaa", "width": 5}),
            trace("desired, as recorded", chart.times, chart.recorded, {**STEPS, "color": "#1f77b4"}),
        ]
        for index, variant in enumerate(self._variants):
            line = {**STEPS, "color": COLORS[index % len(COLORS)], "dash": "dash"}
            lines.append(trace(f"desired, {variant.label}", chart.times, chart.variant_replicas[index], line))
        for index, (name, ratios) in enumerate(chart.ratios.items()):
            filled = [*ratios, *[None] * (len(chart.times) - len(ratios))]
            line = {"width": 1.5, "color": _GREYS[index % len(_GREYS)]}
            lines.append({**trace(name, chart.times, filled, line), "yaxis": "y2"})
        times = "seconds since the start of the recording"
        return {"data": lines, "layout": layout(times, "replicas", "usage / target")}


def _append_row(chart: _Chart, row: Row, decision: Decision) -> None:
    chart.times.append(round(row.t, 3))
    chart.replicas.append(row.replicas)
    chart.recorded.append(row.desired)
    for column, variant in zip(chart.variant_replicas, row.variants, strict=True):
        column.append(variant.desired)
    for name, ratio in timeline.ratios(decision).items():
        ratios = chart.ratios.setdefault(name, [])
        ratios.extend([None] * (len(chart.times) - 1 - len(ratios)))
        ratios.append(ratio)
    if row.differs and len(chart.rows) < ROWS_MAX:
        chart.rows.append(row)


def _render_row(row: Row) -> str:
    cells = [timeline.format_time(row.t), _format_count(row.replicas), _format_count(row.desired)]
    cells += [
        _format_count(variant.desired) + (f" ({variant.delta:+d})" if variant.delta else "") for variant in row.variants
    ]
    numbers = "".join(f'<td class="n">{cell}</td>' for cell in cells)
    reasons = "<br>".join(html.escape(variant.reason) for variant in row.variants if variant.differs)
    return f"<tr>{numbers}<td>{reasons}</td></tr>"


def _format_count(replicas: int | None) -> str:
    return "?" if replicas is None else str(replicas)
