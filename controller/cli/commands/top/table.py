"""Format the `top` table. Columns are padded by hand because rich's Table is slow with 10,000 rows."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from rich.text import Text

from controller.analysis.explain.top import Row
from controller.api.codec.errors import printable

WIDE: Final = 120
_COLUMNS_MIN: Final = 5
"""The columns up to LIMIT are always shown."""

_WARNING_LIMITS: Final = frozenset(("max", "failed", "error"))
_MINUTE: Final = 60
_HOUR: Final = 60 * _MINUTE
_DAY: Final = 24 * _HOUR

SORTS: Final[dict[str, Callable[[Row], tuple[float | str, ...]]]] = {
    "name": lambda row: (row.namespace, row.name),
    "ratio": lambda row: (-(row.ratio if row.ratio is not None else -1.0), row.namespace, row.name),
    "replicas": lambda row: (-(row.replicas or 0), row.namespace, row.name),
    "change": lambda row: (-_replica_delta(row), row.namespace, row.name),
    "scaled": lambda row: (_none_last(row.last_scale_s), row.namespace, row.name),
    "data": lambda row: (-(row.data_age_s or 0.0), row.namespace, row.name),
    "lag": lambda row: (-(row.lag_s or 0.0), row.namespace, row.name),
    "limit": lambda row: (not row.limited_by, row.limited_by, row.namespace, row.name),
}
"""The sort key for each `--sort` value."""


def render_table(rows: Sequence[Row], width: int, *, namespaced: bool) -> Iterator[Text]:
    """Yield the header and one line per row. Narrow terminals lose the notes first, then the last columns."""
    cells = [_format_cells(row, namespaced=namespaced) for row in rows]
    titles = (
        "NAMESPACE/NAME" if namespaced else "NAME",
        "REPLICAS",
        "VALUE/TARGET",
        "METRIC",
        "LIMIT",
        "SCALED",
        "DATA",
        "LAG",
    )
    widths = [max(len(title), *(len(values[column]) for values in cells), 0) for column, title in enumerate(titles)]
    spare = width - sum(widths) - 2 * (len(titles) - 1)
    if spare < 0:
        # Shorten metric names before HPA names.
        for column, minimum in ((3, 12), (0, 16), (3, 6)):
            cut = min(-spare, max(0, widths[column] - minimum))
            widths[column] -= cut
            spare += cut
    shown = list(range(len(titles)))
    while spare < 0 and len(shown) > _COLUMNS_MIN:
        spare += widths[shown.pop()] + 2
    notes = width >= WIDE and any(map(_format_note, rows))
    header = "  ".join(_fit(titles[column], widths[column]) for column in shown)
    yield Text(f"{header}  NOTE" if notes else header.rstrip(), style="bold")
    for row, values in zip(rows, cells, strict=True):
        line = "  ".join(_fit(values[column], widths[column]) for column in shown)
        note = _format_note(row) if notes else ""
        remaining = width - len(line) - 2
        if note and remaining >= 20:  # noqa: PLR2004  # A shorter note would be unreadable.
            line += "  " + (note if len(note) <= remaining else note[: remaining - 1] + "…")
        yield Text(line.rstrip(), style=_choose_style(row))


def sort_rows(rows: Sequence[Row], by: str) -> list[Row]:
    """Sort rows by a key of `SORTS`."""
    return sorted(rows, key=SORTS[by])


def _format_cells(row: Row, *, namespaced: bool) -> tuple[str, ...]:
    name = f"{row.namespace}/{row.name}" if namespaced else row.name
    if row.synced_s is None:
        return (name, "?", "", "error" if row.error else "not synced yet", row.limited_by, "", "", "")
    replicas = "?" if row.replicas is None else str(row.replicas)
    if row.desired is not None and row.desired != row.replicas:
        replicas += f" → {row.desired}"
    return (
        name,
        replicas,
        f"{row.current}/{row.target}" if row.metric else "",
        printable(row.metric) or ("error" if row.error else "–"),
        row.limited_by + ("*" if row.not_written else ""),
        format_age(row.last_scale_s),
        format_age(row.data_age_s),
        format_age(row.lag_s),
    )


def format_age(seconds: float | None) -> str:
    """Format an age such as `0.4s`, `12m` or `8d`. None gives "", and a negative age from clock skew gives `0s`."""
    if seconds is None:
        return ""
    seconds = max(seconds, 0.0)
    if seconds < 10 and seconds != int(seconds):  # noqa: PLR2004  # Show tenths below 10 s.
        return f"{seconds:.1f}s"
    for unit, size in (("d", _DAY), ("h", _HOUR), ("m", _MINUTE)):
        if seconds >= 2 * size:
            return f"{int(seconds // size)}{unit}"
    return f"{int(seconds)}s"


def _format_note(row: Row) -> str:
    notes = [row.error] if row.error else []
    if row.twin:
        notes.insert(0, "also scaled by another hpa-controller")
    if row.not_written:
        notes.insert(0, f"not applied: {row.not_written}")
    return printable("; ".join(notes))


def _choose_style(row: Row) -> str:
    if row.limited_by in ("failed", "error"):
        return "red"
    if row.limited_by in _WARNING_LIMITS or row.not_written or row.twin:
        return "yellow"
    return "green" if row.desired is not None and row.desired != row.replicas else ""


def _replica_delta(row: Row) -> int:
    return 0 if row.desired is None or row.replicas is None else abs(row.desired - row.replicas)


def _none_last(seconds: float | None) -> float:
    return float("inf") if seconds is None else seconds


def _fit(text: str, width: int) -> str:
    return text.ljust(width) if len(text) <= width else text[: max(width - 1, 0)] + "…"
