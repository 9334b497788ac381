"""Format the `top` table. Columns are padded by hand because rich's Table is slow with 10,000 rows."""

import re
import textwrap
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from rich.text import Text

from controller.analysis.explain.top import Row
from controller.api.codec.errors import printable

_TITLES: Final = ("REFERENCE", "METRIC", "VALUE/TARGET", "MIN", "MAX", "REPLICAS", "LIMIT", "SCALED", "DATA", "LAG")
_WIDE_ONLY: Final = ("DATA", "LAG")
_SHRINK_STEPS: Final = (
    ("LAG", 0),
    ("DATA", 0),
    ("METRIC", 24),
    ("SCALED", 0),
    ("METRIC", 10),
    ("REFERENCE", 0),
    ("NAME", 16),
    ("METRIC", 6),
    ("MIN", 0),
    ("MAX", 0),
)
"""The order in which a narrow terminal reduces columns, and to which width. A width of 0 hides the column."""

_NOTE_LINES_MAX: Final = 3
_ERROR_PREFIX: Final = re.compile(
    r"invalid metrics \((?P<failed>\d+) invalid out of (?P<total>\d+)\), first error is: "
    r"(failed to get [^:]+ metric value: (?=(failed|unable) to get ))?"
)
"""Upstream's wrappers around a metric's error. The second is redundant if the error names the metric itself."""

_WARNING_LIMITS: Final = frozenset(("max", "failed", "error"))
_MINUTE: Final = 60
_HOUR: Final = 60 * _MINUTE
_DAY: Final = 24 * _HOUR

SORTS: Final[dict[str, Callable[[Row], tuple[float | str, ...]]]] = {
    "name": lambda row: (row.namespace, row.name),
    "min": lambda row: (-(row.min_replicas or 0), row.namespace, row.name),
    "max": lambda row: (-(row.max_replicas or 0), row.namespace, row.name),
    "ratio": lambda row: (-(row.ratio if row.ratio is not None else -1.0), row.namespace, row.name),
    "replicas": lambda row: (-(row.replicas or 0), row.namespace, row.name),
    "change": lambda row: (-_replica_delta(row), row.namespace, row.name),
    "scaled": lambda row: (_none_last(row.last_scale_s), row.namespace, row.name),
    "data": lambda row: (-(row.data_age_s or 0.0), row.namespace, row.name),
    "lag": lambda row: (-(row.lag_s or 0.0), row.namespace, row.name),
    "limit": lambda row: (not row.limited_by, row.limited_by, row.namespace, row.name),
}
"""The sort key for each `--sort-by` value."""

SORT_PATHS: Final = {
    "metadata.name": "name",
    "metadata.namespace": "name",
    "spec.minReplicas": "min",
    "spec.maxReplicas": "max",
    "status.currentReplicas": "replicas",
    "status.lastScaleTime": "scaled",
}
"""The JSONPaths of `kubectl get --sort-by` that have an equivalent key."""


def render_table(rows: Sequence[Row], width: int, *, namespaced: bool, wide: bool = False) -> Iterator[Text]:
    """Yield the header and one entry per row. A note that does not fit beside its row goes below it."""
    header = {"NAME": "NAMESPACE/NAME" if namespaced else "NAME"} | {title: title for title in _TITLES}
    cells = [dict(zip(header, _format_cells(row, namespaced=namespaced), strict=True)) for row in rows]
    widths = {
        title: max(len(values[title]) for values in (header, *cells))
        for title in header
        if wide or title not in _WIDE_ONLY
    }
    metric_width = widths["METRIC"]
    for title, minimum in _SHRINK_STEPS:
        excess = _measure(widths) - width
        if excess > 0 and widths.get(title, 0) > minimum:
            widths[title] = minimum and max(minimum, widths[title] - excess)
    # Hiding a column can free more room than was needed.
    widths["METRIC"] = min(metric_width, widths["METRIC"] + max(width - _measure(widths), 0))

    def join(values: dict[str, str]) -> str:
        return "  ".join(_fit(values[title] or "-", size) for title, size in widths.items() if size)

    notes = [_format_note(row) for row in rows]
    has_note_column = any(notes) and len(join(header)) + 2 + max(map(len, notes)) <= width
    yield Text((join(header) + "  NOTE" * has_note_column).rstrip(), style="bold")
    for row, values, note in zip(rows, cells, notes, strict=True):
        if has_note_column:
            lines = [f"{join(values)}  {note or '-'}"]
        else:
            wrapped = textwrap.wrap(note, max(width - 2, 10), max_lines=_NOTE_LINES_MAX, placeholder=" …")
            lines = [join(values).rstrip(), *wrapped]
        yield Text("\n  ".join(lines), style=_choose_style(row))


def _measure(widths: dict[str, int]) -> int:
    return sum(size + 2 for size in widths.values() if size) - 2


def sort_rows(rows: Sequence[Row], by: str) -> list[Row]:
    """Sort rows by a key of `SORTS`."""
    return sorted(rows, key=SORTS[by])


def _format_cells(row: Row, *, namespaced: bool) -> tuple[str, ...]:
    name = f"{row.namespace}/{row.name}" if namespaced else row.name
    replicas = "" if row.replicas is None else str(row.replicas)
    if row.desired is not None and row.desired != row.replicas:
        replicas += f"→{row.desired}"
    return (
        name,
        printable(row.reference),
        printable(row.metric),
        f"{row.current}/{row.target}" if row.metric else "<unknown>",
        *("" if bound is None else str(bound) for bound in (row.min_replicas, row.max_replicas)),
        replicas,
        (row.limited_by or ("pending" if row.synced_s is None else "")) + ("*" if row.not_written else ""),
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
    notes = [_unwrap_error(row.error)] if row.error else []
    if row.twin:
        notes.insert(0, "also scaled by another hpa-controller")
    if row.not_written:
        notes.insert(0, f"not applied: {row.not_written}")
    return printable("; ".join(notes), 500)


def _unwrap_error(error: str) -> str:
    if (prefix := _ERROR_PREFIX.match(error)) is None:
        return error
    count = "" if prefix["total"] == "1" else f" ({prefix['failed']} of {prefix['total']} metrics failed)"
    return error[prefix.end() :] + count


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
