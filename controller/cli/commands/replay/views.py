"""Format replays as text or JSON Lines."""

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from controller.analysis.explain.formatting import plural
from controller.analysis.recording import timeline
from controller.analysis.recording.lines import RecordingError
from controller.analysis.recording.source import Frame, ReplaySource
from controller.analysis.recording.variant_diff import CAVEAT, Row, VariantStats, compare_variants
from controller.analysis.recording.variants import Variant
from controller.api.codec.errors import printable
from controller.cli.variants import LETTERS

_HEADING_MAX: Final = 4_000


def json_lines(
    source: ReplaySource, frames: Iterator[Frame], variants: Sequence[Variant], *, named: bool
) -> Iterator[str]:
    """Yield `{"recording", "t", "outcome"}` per sync, plus `hpa` if `named` and `variant` if there are several."""
    for frame in frames:
        # With --report, the frame also starts with the recorded baseline.
        for variant, sync in zip(variants, frame.syncs[-len(variants) :], strict=True):
            body: dict[str, object] = {"recording": source.name, "t": frame.t, "outcome": sync.outcome}
            if named:
                body["hpa"] = frame.hpa
            if len(variants) > 1:
                body["variant"] = variant.label
            yield msgspec.json.encode(body).decode()


def timeline_lines(source: ReplaySource, frames: Iterator[Frame], hpa: str, *, bars: bool) -> Iterator[str]:
    """Yield a heading and one line per sync. Lines include the HPA's key if `hpa` is empty."""
    yield _format_heading(source, hpa)
    for frame in frames:
        [sync] = frame.syncs
        scaled_to = None if sync.outcome is None else sync.outcome.scaled_to
        yield timeline.format_line(frame.t, scaled_to, sync.decision, "" if hpa else frame.hpa, bars=bars)


def comparison_lines(
    source: ReplaySource, frames: Iterator[Frame], variants: Sequence[Variant], hpa: str
) -> Iterator[str]:
    """Yield the syncs in which a variant differs from the recording, then a summary of each variant."""
    named = not hpa
    yield _format_heading(source, hpa)
    yield CAVEAT
    for letter, variant in _assign_letters(variants):
        yield f"  {letter}: {variant.label}"
    heading = f"{'TIME':>9}  {'HPA':<24} " if named else f"{'TIME':>9}  "
    yield (
        heading
        + f"{'REPLICAS':>8}  {'RECORDED':>8}"
        + "".join(f"  {letter:<10}" for letter, _ in _assign_letters(variants))
    )
    all_stats = [VariantStats(index) for index in range(len(variants))]
    skipped = 0
    failed: RecordingError | None = None
    try:
        for frame in frames:
            row = compare_variants(frame)
            for stats, sync in zip(all_stats, frame.syncs[1:], strict=True):
                stats.add(row, sync.decision)
            if not row.differs:
                skipped += 1
                continue
            if skipped:
                yield _format_skipped(skipped)
            skipped = 0
            yield from _row_lines(row, named=named)
    except RecordingError as error:
        failed = error
    if skipped:
        yield _format_skipped(skipped)
    for (letter, variant), stats in zip(_assign_letters(variants), all_stats, strict=True):
        yield from summary_lines(f"{letter}: {variant.label}", stats, named=named)
    if failed is not None:
        raise failed


def summary_lines(label: str, stats: VariantStats, *, named: bool) -> Iterator[str]:
    """Summarize how often a variant differs, its first difference, and any unrecorded metrics."""
    first, decision = stats.first, stats.first_decision()
    if first is None or decision is None:
        yield f"{label}: {stats.describe_agreement()}"
    else:
        subject = f" of {first.hpa}" if named else ""
        yield (
            f"{label}: differs in {stats.differing} of {stats.syncs} syncs, "
            f"first at {timeline.format_time(first.t)}{subject}: "
            f"{_format_count(decision.desired)} instead of {_format_count(first.desired)} ({decision.reason}); "
            f"{stats.describe_range()}"
        )
    if stats.missing_metrics:
        yield f"   partial: {stats.missing_metrics} of these syncs need a metric that was not recorded"


def _format_heading(source: ReplaySource, hpa: str) -> str:
    return printable(f"{source.name}: {', '.join(filter(None, (hpa, source.about)))}", _HEADING_MAX)


def _assign_letters(variants: Sequence[Variant]) -> list[tuple[str, Variant]]:
    return list(zip(LETTERS, variants, strict=False))


def _row_lines(row: Row, *, named: bool) -> Iterator[str]:
    hpa = f"{row.hpa:<24} " if named else ""
    cells = []
    for decision in row.variants:
        delta = f" ({decision.delta:+d})" if decision.delta else ""
        cells.append(f"  {_format_count(decision.desired) + delta:<10}")
    start = f"{timeline.format_time(row.t):>9}  {hpa}{_format_count(row.replicas):>8}  {_format_count(row.desired):>8}"
    if len(row.variants) == 1:
        yield f"{start}{cells[0]}  {row.variants[0].reason}"
        return
    yield f"{start}{''.join(cells)}".rstrip()
    for letter, decision in zip(LETTERS, row.variants, strict=False):
        if decision.differs:
            yield f"{'':>9}  {letter}: {decision.reason}"


def _format_count(replicas: int | None) -> str:
    return "?" if replicas is None else str(replicas)


def _format_skipped(count: int) -> str:
    return f"{'':>9}  … {count} {plural('sync', count)} without a difference"
