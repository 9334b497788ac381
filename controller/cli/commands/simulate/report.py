"""The HTML report of a simulation: load, replicas and usage over time for each variant."""

import html
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from controller.analysis.html_report import COLORS, STEPS, layout, render_page, trace
from controller.analysis.recording import timeline
from controller.analysis.simulation.loop import Step
from controller.analysis.simulation.summary import SummaryBuilder
from controller.cli.commands.replay.views import LETTERS
from controller.cli.commands.simulate.views import HEADS, cells
from controller.util.timestamps import NANOSECONDS


class _Story(msgspec.Struct):
    """The time series of one variant."""

    replicas: list[float | None] = []
    ready: list[float | None] = []
    ratios: list[float | None] = []


class Report:
    """Collects simulation steps and renders them as HTML."""

    def __init__(self, labels: Sequence[str]) -> None:
        """Start an empty report with one label per variant."""
        self._labels = tuple(labels)
        self._stories = tuple(_Story() for _ in labels)
        self._times_s: list[float] = []
        self._loads: list[float | None] = []

    def take(self, moment: Sequence[Step]) -> None:
        """Add one sync, with a step for each variant."""
        self._times_s.append(moment[0].t_ns / NANOSECONDS)
        self._loads.append(round(moment[0].load, 3))
        for story, step in zip(self._stories, moment, strict=True):
            decision, scaled_to = step.decision, step.conclusion.scaled_to
            story.replicas.append(decision.replicas if scaled_to is None else scaled_to)
            story.ready.append(step.ready)
            story.ratios.append(timeline.highest_ratio(decision))

    def page(self, title: str, about: str, tallies: Sequence[SummaryBuilder]) -> str:
        """Render the report, with one summary row per variant."""
        body = (
            f"<p>{html.escape(about)}</p>",
            '<div class="chart" id="simulation"></div>',
            *self._table(tallies),
        )
        return render_page(title, "\n".join(body), {"simulation": self._figure()})

    def _table(self, tallies: Sequence[SummaryBuilder]) -> Iterator[str]:
        yield (
            "<table><tr><th></th>" + "".join(f'<th class="n">{head.lower()}</th>' for head in HEADS) + "<th></th></tr>"
        )
        for letter, label, tally in zip(LETTERS, self._labels, tallies, strict=False):
            numbers = "".join(f'<td class="n">{cell}</td>' for cell in cells(tally.summary()))
            yield f"<tr><td>{letter}</td>{numbers}<td>{html.escape(label)}</td></tr>"
        yield "</table>"

    def _figure(self) -> dict[str, Any]:
        lines = [trace("load (pods needed)", self._times_s, self._loads, {"color": "#aaaaaa", "width": 4})]
        for index, (letter, story) in enumerate(zip(LETTERS, self._stories, strict=False)):
            lines.extend(self._lines(letter, story, COLORS[index % len(COLORS)]))
        return {"data": lines, "layout": layout("seconds since the start", "replicas", "usage / target")}

    def _lines(self, letter: str, story: _Story, colour: str) -> Iterator[dict[str, Any]]:
        """Yield the traces of one variant, which share a legend entry."""
        group = {"legendgroup": letter}
        hidden = {**group, "showlegend": False}
        yield {**trace(f"{letter}: replicas", self._times_s, story.replicas, {**STEPS, "color": colour}), **group}
        ready = {**STEPS, "color": colour, "dash": "dot"}
        yield {**trace(f"{letter}: ready", self._times_s, story.ready, ready), **hidden}
        usage = {"width": 1.5, "color": colour}
        yield {**trace(f"{letter}: usage / target", self._times_s, story.ratios, usage), **hidden, "yaxis": "y2"}
