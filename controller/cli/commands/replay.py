"""`hpa-controller replay`: rerun recorded syncs through the algorithm."""

import argparse
import shutil
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from controller.cli.flags import add_output_flag, strip_resource_type
from controller.cli.output import format_object, print_error, print_lines, write_report
from controller.cli.variants import (
    VariantRequest,
    add_variant_flags,
    assign_letters,
    collapse_syncs,
    format_similar_names,
    parse_variants,
)
from controller.tools import timeline
from controller.tools.errors import EXIT_FAILED, EXIT_OK, EXIT_USAGE, UsageError
from controller.tools.recording.lines import RecordingError, find
from controller.tools.recording.replay import Frame, ReplaySource, check_source, group_recordings
from controller.tools.recording.report import (
    CAVEAT,
    ComparedSync,
    Report,
    VariantStats,
    compare_variants,
    format_count,
)
from controller.tools.variants import AS_RECORDED, Variant, VariantError, matches_name
from controller.util.errors import InputError
from controller.util.flags import file_name, file_path, output_file
from controller.util.text import escape_controls, printable

USAGE = "PATH... [--check] [FLAGS]"
NAMED_MAX = 3
WIDE = 120
"""The minimum terminal width for drawing bars."""
_HEADING_MAX: Final = 4_000


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `replay`."""
    parser.add_argument("paths", nargs="+", type=file_path, metavar="PATH", help="recording files or directories")
    parser.add_argument(
        "--check", action="store_true", help="compare the results with the recorded outcomes; exit 1 if any differ"
    )
    parser.add_argument(
        "--name",
        type=strip_resource_type,
        default="",
        metavar="NAME",
        help="replay only the HPAs with this name, or one HPA as NAMESPACE/NAME",
    )
    add_output_flag(parser)
    parser.add_argument("--report", type=output_file, metavar="FILE.html", help="write a self-contained HTML report")
    variants = parser.add_argument_group(
        "what-if", "Compare other configurations with the recording. Recorded metrics do not react to other decisions."
    )
    add_variant_flags(variants, "it does not inherit --set or --hpa")
    variants.add_argument(
        "--hpa",
        type=file_name,
        metavar="FILE",
        help="replace the recorded spec with this manifest; if it has several HPAs, they are matched by name",
    )


def run(args: argparse.Namespace) -> int:
    """Replay every recording, continuing past any that cannot be read."""
    requests = _parse_variants(args)
    paths = find(args.paths)
    if args.check:
        if args.name or args.report is not None or args.output != "text":
            raise UsageError("--check cannot be combined with --name, --report or --output")
        return _check(paths, requests)
    return _replay(args, group_recordings(paths), requests)


def _replay(
    args: argparse.Namespace, openers: Iterator[Callable[[], ReplaySource]], requests: tuple[VariantRequest, ...]
) -> int:
    """Print every recording, then write the report if requested."""
    report = None if args.report is None else Report([item.variant for item in requests])
    code = EXIT_OK
    seen: set[str] = set()
    for open_source in openers:
        source: ReplaySource | None = None
        try:
            source = open_source()
            if source.hpa and not matches_name(source.hpa, args.name):
                seen.add(source.hpa)
                continue
            key = args.name if "/" in args.name else source.hpa
            variants = tuple(item.resolve(source, key, "choose it with --name NAMESPACE/NAME") for item in requests)
            if report is not None:
                report.begin(source.name)
            replayed = source.frames(_variants_to_run(args.output, variants, report))
            frames = _select_frames(replayed, args.name, seen, report)
            for line in _format_output(args.output, source, frames, variants, key):
                print_lines(line)
        except (InputError, UsageError) as error:
            sys.stdout.flush()
            code = print_error(str(error), EXIT_USAGE)
        sys.stdout.flush()
        for note in () if source is None else source.notes:
            print_error(note, EXIT_OK)
            if report is not None:
                report.add_warning(note)
    if args.name and not any(matches_name(key, args.name) for key in seen) and code == EXIT_OK:
        others = f"; found {format_similar_names(seen, args.name)}" if seen else ""
        raise UsageError(f"--name: the recordings have no sync of {args.name}{others}")
    if report is not None:
        code = max(code, _write(args.report, report, args.paths))
    return code


def _select_frames(frames: Iterator[Frame], name: str, seen: set[str], report: Report | None) -> Iterator[Frame]:
    """Yield the frames that match `--name` and add them to the report. `seen` collects all HPA keys."""
    for frame in frames:
        seen.add(frame.hpa)
        if matches_name(frame.hpa, name):
            if report is not None:
                report.add(frame)
            yield frame


def _variants_to_run(output: str, variants: tuple[Variant, ...], report: Report | None) -> tuple[Variant, ...]:
    """Return the variants to compute. JSON output alone does not need the recorded baseline."""
    if not variants:
        return (AS_RECORDED,)
    return variants if output != "text" and report is None else (AS_RECORDED, *variants)


def _format_output(
    output: str, source: ReplaySource, frames: Iterator[Frame], variants: tuple[Variant, ...], hpa: str
) -> Iterator[str]:
    """Format the frames. `hpa` is empty if they may belong to several HPAs."""
    if output != "text":
        objects = _build_objects(source, frames, variants or (AS_RECORDED,), named=not hpa)
        return (format_object(body, output, stream=True) for body in objects)
    wide = sys.stdout.isatty() and shutil.get_terminal_size().columns >= WIDE
    lines = (
        comparison_lines(source, frames, variants, hpa) if variants else timeline_lines(source, frames, hpa, bars=wide)
    )
    return map(escape_controls, lines)  # Recordings contain untrusted error messages.


def _write(path: Path, report: Report, replayed: list[Path]) -> int:
    names = [item.name for item in replayed[:NAMED_MAX]]
    more = "" if len(replayed) <= NAMED_MAX else ", …"
    code = write_report(path, report.render_html(f"Replay of {', '.join(names)}{more}"))
    for text in report.partial() if code == EXIT_OK else ():
        print_error(f"--report: {path}: {text}", EXIT_OK)
    return code


def _check(paths: list[Path], requests: tuple[VariantRequest, ...]) -> int:
    """Compare every recording with its own outcomes."""
    passed = 0
    code = EXIT_OK
    request = requests[0] if requests else VariantRequest(AS_RECORDED)
    for path in paths:
        try:
            [open_source] = group_recordings([path])
            source = open_source()
            result = check_source(source, request.resolve(source, "", "use --name instead of --check"))
        except (InputError, UsageError) as error:
            code = print_error(str(error), EXIT_USAGE)
            continue
        for note in result.notes:
            print_error(note, EXIT_OK)
        if result.damaged and not result.compared:
            code = print_error(f"{path}: none of its syncs can be compared", EXIT_USAGE)
        elif result.inputs_only and not result.compared:
            code = print_error(f"{path}: the recording has only inputs, and no outcomes to compare", EXIT_USAGE)
        elif result.differing:
            code = max(code, EXIT_FAILED)
            print_lines(
                f"{path}: {result.differing} of {result.compared} ticks differ", *map(escape_controls, result.lines)
            )
        else:
            passed += 1
    print_lines(f"{passed} passed, {len(paths) - passed} failed")
    return code


def _parse_variants(args: argparse.Namespace) -> tuple[VariantRequest, ...]:
    """Parse `--set`, `--hpa` and `--variant`. An empty result means replaying as recorded.

    Raises:
        VariantError: A variant is malformed, or there are too many.
        LoadError, UsageError: A manifest cannot be used.
    """
    first = args.assignments if args.hpa is None else [*args.assignments, f"hpa={args.hpa}"]
    requests = parse_variants([first, *args.variants] if first else args.variants)
    if args.check and len(requests) > 1:
        raise VariantError("--check accepts at most one variant")
    return tuple(replace(item, variant=replace(item.variant, hpa=args.name)) for item in requests)


def _build_objects(
    source: ReplaySource, frames: Iterator[Frame], variants: Sequence[Variant], *, named: bool
) -> Iterator[object]:
    """Yield `{"recording", "t", "outcome"}` per sync, plus `hpa` if `named` and `variant` if there are several."""
    for frame in frames:
        # With --report, the frame also starts with the recorded baseline.
        for variant, sync in zip(variants, frame.syncs[-len(variants) :], strict=True):
            body: dict[str, object] = {"recording": source.name, "t": frame.t, "outcome": sync.outcome}
            if named:
                body["hpa"] = frame.hpa
            if len(variants) > 1:
                body["variant"] = variant.label
            yield body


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
    for letter, variant in assign_letters(variants):
        yield f"  {letter}: {variant.label}"
    heading = f"{'TIME':>9}  {'HPA':<24} " if named else f"{'TIME':>9}  "
    yield (
        heading
        + f"{'REPLICAS':>8}  {'RECORDED':>8}"
        + "".join(f"  {letter:<10}" for letter, _ in assign_letters(variants))
    )
    all_stats = [VariantStats(index) for index in range(len(variants))]
    failures: list[RecordingError] = []

    def compare_frames() -> Iterator[list[str]]:
        try:
            for frame in frames:
                row = compare_variants(frame)
                for stats in all_stats:
                    stats.add(row)
                yield list(_row_lines(row, named=named)) if row.differs else []
        except RecordingError as error:
            failures.append(error)  # Summarize the syncs before the damaged line first.

    yield from collapse_syncs(compare_frames(), "a difference")
    for (letter, variant), stats in zip(assign_letters(variants), all_stats, strict=True):
        yield from summary_lines(f"{letter}: {variant.label}", stats, named=named)
    if failures:
        raise failures[0]


def summary_lines(label: str, stats: VariantStats, *, named: bool) -> Iterator[str]:
    """Summarize how often a variant differs, its first difference, and any unrecorded metrics."""
    if (first := stats.first) is None:
        yield f"{label}: {stats.describe_agreement()}"
    else:
        decision = first.variants[stats.index]
        subject = f" of {first.hpa}" if named else ""
        yield (
            f"{label}: differs in {stats.differing} of {stats.syncs} syncs, "
            f"first at {timeline.format_time(first.t)}{subject}: "
            f"{format_count(decision.desired)} instead of {format_count(first.desired)} ({decision.reason}); "
            f"{stats.describe_range()}"
        )
    if stats.missing_metrics:
        yield f"   partial: {stats.missing_metrics} of these syncs need a metric that was not recorded"


def _format_heading(source: ReplaySource, hpa: str) -> str:
    return printable(f"{source.name}: {', '.join(filter(None, (hpa, source.about)))}", _HEADING_MAX)


def _row_lines(row: ComparedSync, *, named: bool) -> Iterator[str]:
    hpa = f"{row.hpa:<24} " if named else ""
    cells = [f"  {decision.format():<10}" for decision in row.variants]
    start = f"{timeline.format_time(row.t):>9}  {hpa}{format_count(row.replicas):>8}  {format_count(row.desired):>8}"
    if len(row.variants) == 1:
        yield f"{start}{cells[0]}  {row.variants[0].reason}"
        return
    yield f"{start}{''.join(cells)}".rstrip()
    for letter, decision in assign_letters(row.variants):
        if decision.differs:
            yield f"{'':>9}  {letter}: {decision.reason}"
