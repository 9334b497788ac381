"""The HTML report of a simulation: load, replicas and usage over time for each variant."""

import html
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from controller.analysis.html_report import COLORS, STEPS, layout, render_page, trace
from controller.analysis.recording import timeline
from controller.analysis.simulation.loop import Step
from controller.analysis.simulation.summary import SummaryBuilder
from controller.cli.commands.simulate.views import HEADERS, cells
from controller.cli.variants import LETTERS
from controller.util.timestamps import NANOSECONDS


class _Series(msgspec.Struct):
    """The time series of one variant."""

    replicas: list[float | None] = []
    ready: list[float | None] = []
    ratios: list[float | None] = []


class Report:
    """Collects simulation steps and renders them as HTML."""

    def __init__(self, labels: Sequence[str]) -> None:
        """Start an empty report with one label per variant."""
        self._labels = tuple(labels)
        self._series = tuple(_Series() for _ in labels)
        self._times_s: list[float] = []
        self._loads: list[float | None] = []

    def add(self, steps: Sequence[Step]) -> None:
        """Add one sync, with a step for each variant."""
        self._times_s.append(steps[0].t_ns / NANOSECONDS)
        self._loads.append(round(steps[0].load, 3))
        for series, step in zip(self._series, steps, strict=True):
            decision, scaled_to = step.decision, step.conclusion.scaled_to
            series.replicas.append(decision.replicas if scaled_to is None else scaled_to)
            series.ready.append(step.ready)
            series.ratios.append(timeline.highest_ratio(decision))

    def render(self, title: str, description: str, builders: Sequence[SummaryBuilder]) -> str:
        """Render the report, with one summary row per variant."""
        body = (
            f"<p>{html.escape(description)}</p>",
            '<div class="chart" id="simulation"></div>',
            *self._render_table(builders),
        )
        return render_page(title, "\n".join(body), {"simulation": self._build_figure()})

    def _render_table(self, builders: Sequence[SummaryBuilder]) -> Iterator[str]:
        yield (
            "<table><tr><th></th>"
            + "".join(f'<th class="n">{header.lower()}</th>' for header in HEADERS)
            + "<th></th></tr>"
        )
        for letter, label, builder in zip(LETTERS, self._labels, builders, strict=False):
            numbers = "".join(f'<td class="n">{cell}</td>' for cell in cells(builder.summary()))
            yield f"<tr><td>{letter}</td>{numbers}<td>{html.escape(label)}</td></tr>"
        yield "</table>"

    def _build_figure(self) -> dict[str, Any]:
        lines = [trace("load (pods needed)", self._times_s, self._loads, {"color": "#aaaaaa", "width": 4})]
        for index, (letter, series) in enumerate(zip(LETTERS, self._series, strict=False)):
            lines.extend(self._build_traces(letter, series, COLORS[index % len(COLORS)]))
        return {"data": lines, "layout": layout("seconds since the start", "replicas", "usage / target")}

    def _build_traces(self, letter: str, series: _Series, color: str) -> Iterator[dict[str, Any]]:
        """Yield the traces of one variant, which share a legend entry."""
        group = {"legendgroup": letter}
        hidden = {**group, "showlegend": False}
        yield {**trace(f"{letter}: replicas", self._times_s, series.replicas, {**STEPS, "color": color}), **group}
        ready = {**STEPS, "color": color, "dash": "dot"}
        yield {**trace(f"{letter}: ready", self._times_s, series.ready, ready), **hidden}
        usage = {"width": 1.5, "color": color}
        yield {**trace(f"{letter}: usage / target", self._times_s, series.ratios, usage), **hidden, "yaxis": "y2"}
