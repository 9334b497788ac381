"""The tables and text that the lab's views display."""

from typing import Final

from rich.console import Group
from rich.table import Table
from rich.text import Text

from controller.cli.commands.lab.activity import Activity, SyncView
from controller.lab.snapshot import HpaView, Summary
from controller.lab.units import format_duration_s

ROUTINE_EVENTS: Final = frozenset(("SuccessfulCreate", "SuccessfulDelete", "Scheduled", "Started", "Killing"))
"""Routine pod events that are hidden in text output."""

_WIDE: Final = 140
_NARROW: Final = 72
"""Below this terminal width, tables show only their essential columns."""

_ESSENTIAL_COLUMNS: Final = frozenset(("HPA", "UPS", "DOWNS", "REPLICAS"))
_HEALTHY_STATUS: Final = {"AbleToScale": "True", "ScalingActive": "True", "ScalingLimited": "False"}


def hpa_table(views: list[HpaView], activity: Activity, width: int) -> Table:
    """Build the table of HPAs, dropping columns to fit `width`."""
    wide, narrow = width >= _WIDE, width < _NARROW
    table = Table(expand=True, box=None, pad_edge=True, header_style="bold")
    table.add_column("HPA", no_wrap=True)
    if not narrow:
        table.add_column("LOAD", no_wrap=True, justify="right")
    table.add_column("TARGETS", no_wrap=True, overflow="ellipsis", ratio=2)
    table.add_column("READY", justify="right", no_wrap=True)
    table.add_column("DESIRED", justify="right", no_wrap=True)
    if not narrow:
        table.add_column("REPLICAS", no_wrap=True)
    if wide:
        table.add_column("MIN-MAX", no_wrap=True)
        table.add_column("WHY", no_wrap=True, overflow="ellipsis", ratio=4)
    for view in views:
        sync_view = activity.last.get(view.key)
        cells = [Text(view.name), Text(view.targets), Text(f"{view.ready}/{view.replicas}"), _desired(view, sync_view)]
        if not narrow:
            cells.insert(1, Text(view.load or "–"))
            cells.append(Text(_bar(view), style="green" if view.replicas < view.replicas_max else "yellow"))
        if wide:
            cells += [
                Text(f"{view.replicas_min}–{view.replicas_max}"),
                Text(sync_view.why if sync_view else "no sync yet"),
            ]
        table.add_row(*cells)
    return table


def explain_command(views: list[HpaView], activity: Activity) -> str:
    """Suggest an `explain` command, preferring a failing HPA. Return an empty string until the endpoint is up."""
    address = activity.introspection_address()
    if not (views and address):
        return ""
    example = next((view for view in views if _is_failing(view)), views[0])
    return f"hpa-controller explain {example.key} --introspection-address {address}"


def format_conditions(views: list[HpaView]) -> list[Text]:
    """Format one line for each failing or limiting condition."""
    lines = []
    for view in views:
        for kind, condition in sorted(view.conditions.items()):
            if condition.status != _HEALTHY_STATUS.get(kind, condition.status):
                style = "red" if kind != "ScalingLimited" else "yellow"
                text = Text(f" {view.name} ", no_wrap=True, overflow="ellipsis")
                text.append(f"{kind}={condition.status} {condition.reason}", style=style)
                text.append(f" {condition.message}")
                lines.append(text)
    return [Text("conditions", style="bold"), *lines] if lines else []


def _is_failing(view: HpaView) -> bool:
    kinds = ("AbleToScale", "ScalingActive")
    return any(kind in view.conditions and view.conditions[kind].status != _HEALTHY_STATUS[kind] for kind in kinds)


def summary_table(summary: Summary, activity: Activity, width: int) -> Group:
    """Build the final summary, dropping columns to fit `width`."""
    rows = [
        {
            "HPA": key,
            "SYNCS": str(activity.syncs[key]),
            "UPS": str(stats.ups),
            "DOWNS": str(stats.downs),
            "REPLICAS": f"{stats.minimum}–{stats.maximum}",
            "AVERAGE": f"{stats.average:.1f}",
            "AT MAX": format_duration_s(stats.at_max_s),
            "UNSERVED": f"{stats.unserved_share:.1%}",
        }
        for key, stats in sorted(summary.stats.items())
    ]
    shown = [name for name in (rows[0] if rows else ("HPA",)) if width >= _NARROW or name in _ESSENTIAL_COLUMNS]
    table = Table(box=None, header_style="bold", title_justify="left")
    for name in shown:
        if name == "HPA":
            table.add_column(name, overflow="fold")
        else:
            table.add_column(name, justify="right", no_wrap=True)
    for row in rows:
        table.add_row(*(row[name] for name in shown))
    reasons = ", ".join(
        f"{reason} ×{count}" for reason, count in summary.events.most_common() if reason not in ROUTINE_EVENTS
    )
    return Group(
        Text(f"simulated time: {format_duration_s(round(summary.duration_s))}"),
        table,
        Text(f"events: {reasons or 'none'}"),
    )


def _desired(view: HpaView, sync_view: SyncView | None) -> Text:
    desired = sync_view.desired if sync_view is not None and sync_view.desired is not None else view.replicas
    if desired == view.replicas:
        return Text(str(desired))
    return Text(f"{view.replicas}→{desired}", style="bold")


def _bar(view: HpaView) -> str:
    """Draw a bar of ready pods, unready pods and headroom up to `maxReplicas`."""
    width = min(view.replicas_max, 20)
    scale = width / view.replicas_max
    ready = round(min(view.ready, view.replicas_max) * scale)
    replicas = max(ready, round(min(view.replicas, view.replicas_max) * scale))
    return "█" * ready + "▒" * (replicas - ready) + "·" * (width - replicas)
