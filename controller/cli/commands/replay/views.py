"""Format replays as text or JSON Lines."""

import difflib
from collections.abc import Collection, Iterator, Sequence
from typing import Final

import msgspec

from controller.analysis.doctor.findings import plural
from controller.analysis.recording import timeline
from controller.analysis.recording.lines import RecordingError
from controller.analysis.recording.source import Frame, ReplaySource
from controller.analysis.recording.variant_diff import CAVEAT, Row, VariantStats, compare_variants
from controller.analysis.recording.variants import Variant
from controller.api.codec.errors import printable

_HEADING_MAX: Final = 4_000
LETTERS: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
VARIANTS_MAX: Final = len(LETTERS)
LISTED_MAX: Final = 10


def json_lines(
    course: ReplaySource, frames: Iterator[Frame], variants: Sequence[Variant], *, named: bool
) -> Iterator[str]:
    """Yield `{"recording", "t", "outcome"}` per sync, plus `hpa` if `named` and `variant` if there are several."""
    for frame in frames:
        # With --report, the frame also starts with the recorded baseline.
        for variant, moment in zip(variants, frame.syncs[-len(variants) :], strict=True):
            body: dict[str, object] = {"recording": course.name, "t": frame.t, "outcome": moment.outcome}
            if named:
                body["hpa"] = frame.hpa
            if len(variants) > 1:
                body["variant"] = variant.label
            yield msgspec.json.encode(body).decode()


def timeline_lines(course: ReplaySource, frames: Iterator[Frame], hpa: str, *, bars: bool) -> Iterator[str]:
    """Yield a heading and one line per sync. Lines include the HPA's key if `hpa` is empty."""
    yield _heading(course, hpa)
    for frame in frames:
        [moment] = frame.syncs
        scaled_to = None if moment.outcome is None else moment.outcome.scaled_to
        yield timeline.format_line(frame.t, scaled_to, moment.decision, "" if hpa else frame.hpa, bars=bars)


def comparison_lines(
    course: ReplaySource, frames: Iterator[Frame], variants: Sequence[Variant], hpa: str
) -> Iterator[str]:
    """Yield the syncs in which a variant differs from the recording, then a summary of each variant."""
    named = not hpa
    yield _heading(course, hpa)
    yield CAVEAT
    for letter, variant in _lettered(variants):
        yield f"  {letter}: {variant.label}"
    heading = f"{'TIME':>9}  {'HPA':<24} " if named else f"{'TIME':>9}  "
    yield (
        heading + f"{'REPLICAS':>8}  {'RECORDED':>8}" + "".join(f"  {letter:<10}" for letter, _ in _lettered(variants))
    )
    tallies = [VariantStats(index) for index in range(len(variants))]
    alike = 0
    failed: RecordingError | None = None
    try:
        for frame in frames:
            found = compare_variants(frame)
            for tally, moment in zip(tallies, frame.syncs[1:], strict=True):
                tally.add(found, moment.decision)
            if not found.differs:
                alike += 1
                continue
            if alike:
                yield _alike(alike)
            alike = 0
            yield from _row_lines(found, named=named)
    except RecordingError as error:
        failed = error
    if alike:
        yield _alike(alike)
    for (letter, variant), tally in zip(_lettered(variants), tallies, strict=True):
        yield from summary_lines(f"{letter}: {variant.label}", tally, named=named)
    if failed is not None:
        raise failed


def summary_lines(label: str, tally: VariantStats, *, named: bool) -> Iterator[str]:
    """Summarize how often a variant differs, its first difference, and any unrecorded metrics."""
    first, wish = tally.first, tally.first_decision()
    if first is None or wish is None:
        yield f"{label}: {tally.describe_agreement()}"
    else:
        of = f" of {first.hpa}" if named else ""
        yield (
            f"{label}: differs in {tally.differing} of {tally.syncs} syncs, "
            f"first at {timeline.format_time(first.t)}{of}: "
            f"{_count(wish.desired)} instead of {_count(first.desired)} ({wish.reason}); "
            f"{tally.describe_range()}"
        )
    if tally.missing_metrics:
        yield f"   partial: {tally.missing_metrics} of these syncs need a metric that was not recorded"


def listed(names: Collection[str], wanted: str) -> str:
    """List the names most similar to `wanted`, and count the rest."""
    likely = sorted(difflib.get_close_matches(wanted, names, n=LISTED_MAX, cutoff=0.0))
    more = f" and {len(names) - LISTED_MAX} more" if len(names) > LISTED_MAX else ""
    return printable(f"{', '.join(likely)}{more}", _HEADING_MAX)


def _heading(course: ReplaySource, hpa: str) -> str:
    return printable(f"{course.name}: {', '.join(filter(None, (hpa, course.about)))}", _HEADING_MAX)


def _lettered(variants: Sequence[Variant]) -> list[tuple[str, Variant]]:
    return list(zip(LETTERS, variants, strict=False))


def _row_lines(found: Row, *, named: bool) -> Iterator[str]:
    hpa = f"{found.hpa:<24} " if named else ""
    cells = []
    for wish in found.variants:
        by = f" ({wish.delta:+d})" if wish.delta else ""
        cells.append(f"  {_count(wish.desired) + by:<10}")
    start = f"{timeline.format_time(found.t):>9}  {hpa}{_count(found.replicas):>8}  {_count(found.desired):>8}"
    if len(found.variants) == 1:
        yield f"{start}{cells[0]}  {found.variants[0].reason}"
        return
    yield f"{start}{''.join(cells)}".rstrip()
    for letter, wish in zip(LETTERS, found.variants, strict=False):
        if wish.differs:
            yield f"{'':>9}  {letter}: {wish.reason}"


def _count(replicas: int | None) -> str:
    return "?" if replicas is None else str(replicas)


def _alike(count: int) -> str:
    return f"{'':>9}  … {count} {plural('sync', count)} without a difference"
