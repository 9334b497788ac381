"""The lab's output formats: a live table, log lines and JSON lines."""

import io
from typing import Any, Final, Protocol

import msgspec
from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.text import Text

from controller.cli.commands.lab.board import Board, Seen
from controller.cli.commands.lab.tables import NOISE, explain_command, hpa_table, summary_table, troubles
from controller.cli.output import SafeWriter
from controller.lab.lab import Happening, Lab
from controller.lab.snapshot import Summary
from controller.lab.units import format_duration_s

_LINES_WIDTH: Final = 100
_EVENTS_MIN: Final = 4


class View(Protocol):
    """An output format."""

    def begin(self) -> None:
        """Start the output, once the lab is listening."""

    def refresh(self) -> None:
        """Update the output. Called several times per second."""

    def end(self) -> None:
        """Stop updating the output."""

    def summarise(self, summary: Summary) -> None:
        """Print the final summary."""


class JsonView:
    """Prints one JSON object per line, of type `start`, `sync`, `event`, `timeline`, `fault` or `summary`."""

    def __init__(self, outlet: SafeWriter, board: Board, lab: Lab) -> None:
        self._outlet, self._board, self._lab = outlet, board, lab

    def begin(self) -> None:
        """Print the `start` object and subscribe to syncs and events."""
        lab = self._lab
        self._write(
            "start",
            kubeconfig=str(lab.kubeconfig),
            server=lab.server.url,
            prometheus=lab.prometheus.url,
            sources=self._board.sources,
            notes=lab.notes,
        )
        self._board.listen(self._told)

    def refresh(self) -> None:
        """Do nothing, because lines are printed as they occur."""

    def end(self) -> None:
        """Do nothing."""

    def summarise(self, summary: Summary) -> None:
        """Print the `summary` object."""
        hpas = {
            key: {
                "syncs": self._board.syncs[key],
                "scaleUps": tally.ups,
                "scaleDowns": tally.downs,
                "replicas": {"min": tally.least, "max": tally.most, "average": round(tally.average, 2)},
                "secondsAtMax": round(tally.at_max_s, 1),
                "unservedShare": round(tally.unserved_share, 4),
            }
            for key, tally in summary.tallies.items()
        }
        self._write("summary", durationSeconds=round(summary.duration_s, 1), hpas=hpas, events=dict(summary.events))

    def _told(self, item: Seen | Happening) -> None:
        if isinstance(item, Happening):
            self._write(item.kind, object=item.subject, reason=item.reason, message=item.message, warning=item.warning)
            return
        self._write(
            "sync",
            hpa=item.key,
            replicas=item.replicas,
            desired=item.desired,
            scaledTo=item.scaled_to,
            metric=item.binding,
            why=item.why,
            metrics=item.metrics,
            conditions={
                kind: {"status": status, "reason": reason} for kind, (status, reason, _) in item.conditions.items()
            },
            error=item.error,
        )

    def _write(self, kind: str, **fields: Any) -> None:
        line = msgspec.json.encode({"type": kind, "t": round(self._lab.passed_s, 2), **fields})
        self._outlet.write(line.decode() + "\n")


class LineView:
    """Prints a line for each change, for files and pipes."""

    def __init__(self, outlet: SafeWriter, board: Board, lab: Lab) -> None:
        self._outlet, self._board, self._lab = outlet, board, lab
        self._said: dict[str, str] = {}
        self._told_how = False

    def begin(self) -> None:
        """Print the connection details and subscribe to syncs and events."""
        self._write(f"kubectl --kubeconfig {self._lab.kubeconfig} get hpa --watch")
        for note in filter(None, (self._board.sources, *self._lab.notes)):
            self._write(note)
        self._board.listen(self._told)

    def refresh(self) -> None:
        """Print the `explain` hint once the controller is listening."""
        how = "" if self._told_how else explain_command(self._lab.look(), self._board)
        if how:
            self._write(how)
            self._told_how = True

    def end(self) -> None:
        """Do nothing."""

    def summarise(self, summary: Summary) -> None:
        """Print the summary table."""
        console = Console(file=io.StringIO(), width=_LINES_WIDTH)
        with console.capture() as capture:
            console.print(summary_table(summary, self._board, _LINES_WIDTH))
        self._outlet.write(capture.get())

    def _told(self, item: Seen | Happening) -> None:
        if isinstance(item, Happening):
            if item.reason not in NOISE:
                self._write(f"{_clock(item.at_s)}  {item.subject}: {item.reason}: {item.message}")
            return
        before = "?" if item.replicas is None else str(item.replicas)
        change = f"{before} → {item.scaled_to}" if item.scaled_to is not None else before
        text = f"{change}: {item.why}"
        if self._said.get(item.key) != text:
            self._said[item.key] = text
            self._write(f"{_clock(self._lab.passed_s)}  {item.key}: {text}")

    def _write(self, line: str) -> None:
        self._outlet.write(line + "\n")


class LiveView:
    """Shows a full-screen table of HPAs above the latest events."""

    def __init__(self, console: Console, board: Board, lab: Lab, speed: float) -> None:
        self._console, self._board, self._lab, self._speed = console, board, lab, speed
        self._live = Live(console=self._console, auto_refresh=False, screen=True)

    def begin(self) -> None:
        """Switch to the terminal's alternate screen."""
        self._live.start()

    def refresh(self) -> None:
        """Redraw the screen."""
        self._live.update(self.screen(), refresh=True)

    def end(self) -> None:
        """Restore the terminal."""
        self._live.stop()

    def summarise(self, summary: Summary) -> None:
        """Print the summary table."""
        self._console.print(summary_table(summary, self._board, self._console.width))

    def screen(self) -> RenderableType:
        """Lay out one frame for the terminal's size."""
        width, height = self._console.size
        views = self._lab.look()
        table = hpa_table(views, self._board, width)
        below = troubles(views)
        head = self._head(explain_command(views, self._board))
        room = height - len(self._console.render_lines(Group(head, table, *below))) - 2
        return Group(head, table, *below, Text("events", style="bold"), *self._events(max(_EVENTS_MIN, room)))

    def _head(self, explain: str) -> Text:
        faults = self._lab.active_faults
        text = Text(overflow="fold")
        text.append(f" {_clock(self._lab.passed_s)} ", style="reverse")
        text.append(f" ×{self._speed:g}  sync every {format_duration_s(self._board.period_s)}  Ctrl-C to quit\n")
        text.append(f" kubectl --kubeconfig {self._lab.kubeconfig} get hpa -w\n", style="cyan")
        if explain:
            text.append(f" {explain}\n", style="cyan")
        if self._board.sources:
            text.append(f" {self._board.sources}\n", style="cyan")
        for note in self._lab.notes:
            text.append(f" {note}\n", style="yellow")
        if faults:
            text.append(f" fault: {', '.join(faults)}\n", style="bold red")
        return text

    def _events(self, count: int) -> list[Text]:
        shown = [told for told in self._board.happenings.values() if told[0].reason not in NOISE][-count:]
        lines = []
        for item, times in shown:
            style = "yellow" if item.warning else "green"
            text = Text(f" {_clock(item.at_s)} {item.subject} ", no_wrap=True, overflow="ellipsis")
            text.append(item.reason, style={"fault": "red", "timeline": "cyan"}.get(item.kind, style))
            text.append(f" ×{times}" if times > 1 else "")
            text.append(f" {item.message}")
            lines.append(text)
        return lines


def _clock(seconds: float) -> str:
    minutes, rest = divmod(int(seconds), 60)
    return f"{minutes:02}:{rest:02}"
