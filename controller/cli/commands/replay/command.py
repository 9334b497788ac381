"""`hpa-controller replay`: rerun recorded syncs through the algorithm."""

import argparse
import shutil
import sys
from collections.abc import Callable, Iterator
from itertools import chain
from pathlib import Path

from controller.analysis.lint.load import LoadError
from controller.analysis.recording.check import check_source
from controller.analysis.recording.lines import RecordingError, find
from controller.analysis.recording.report import Report
from controller.analysis.recording.source import Frame, ReplaySource, group_recordings
from controller.analysis.recording.variants import AS_RECORDED, NAMES, Variant, VariantError, override_settings
from controller.api.codec.errors import escape_controls
from controller.api.spec import Settings
from controller.cli.commands.replay.manifests import Asked, Manifest, ManifestError, check_stdin, parted
from controller.cli.commands.replay.views import VARIANTS_MAX, comparison_lines, json_lines, listed, timeline_lines
from controller.cli.flags import add_output_flag
from controller.cli.output import BAD_INPUT, DONE, NO, complain, say, stored
from controller.util.flags import file_name, file_path, output_file

USAGE = "PATH... [--check] [FLAGS]"
NAMED_MAX = 3
WIDE = 120
"""The minimum terminal width for drawing bars."""


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `replay`."""
    parser.add_argument("paths", nargs="+", type=file_path, metavar="PATH", help="recording files or directories")
    parser.add_argument(
        "--check",
        action="store_true",
        help="compare the results with the recorded outcomes; exit 1 if any differ",
    )
    parser.add_argument("--name", default="", metavar="NAMESPACE/NAME", help="replay only this HPA")
    add_output_flag(parser)
    parser.add_argument("--report", type=output_file, metavar="FILE.html", help="write a self-contained HTML report")
    variants = parser.add_argument_group(
        "what-if", "Compare other configurations with the recording. Recorded metrics do not react to other decisions."
    )
    variants.add_argument(
        "--set",
        action="append",
        default=[],
        dest="assignments",
        metavar="NAME=VALUE",
        help=f"override a setting, such as tolerance=0.05 (repeatable); NAME is one of {', '.join(NAMES)}",
    )
    variants.add_argument(
        "--hpa",
        type=file_name,
        metavar="FILE",
        help="replace the recorded spec with this manifest; if it has several HPAs, they are matched by name",
    )
    variants.add_argument(
        "--variant",
        action="append",
        default=[],
        dest="variants",
        metavar="NAME=VALUE,…",
        help="add a configuration to compare, such as tolerance=0.2,hpa=FILE (repeatable); "
        "it does not inherit --set or --hpa",
    )


def run(parsed: argparse.Namespace) -> int:
    """Replay every recording, continuing past any that cannot be read."""
    try:
        asked = _asked(parsed)
        paths = find(parsed.paths)
    except (RecordingError, VariantError, LoadError, ManifestError) as error:
        return complain(str(error), BAD_INPUT)
    if parsed.check:
        if parsed.name or parsed.report is not None or parsed.output == "json":
            return complain("--check cannot be combined with --name, --report or --output", BAD_INPUT)
        return _check(paths, asked)
    return _replay(parsed, group_recordings(paths), asked)


def _replay(
    parsed: argparse.Namespace, openings: Iterator[Callable[[], ReplaySource]], asked: tuple[Asked, ...]
) -> int:
    """Print every recording, then write the report if requested."""
    report = None if parsed.report is None else Report([one.variant for one in asked])
    shown, code = 0, DONE
    seen: set[str] = set()
    for opening in openings:
        course: ReplaySource | None = None
        try:
            course = opening()
            if parsed.name and course.hpa not in ("", parsed.name):
                seen.add(course.hpa)
                continue
            variants = tuple(one.of(course, parsed.name, "choose it with --name NAMESPACE/NAME") for one in asked)
            counted = _Counted(course, parsed.name, _ways(parsed.output, variants, report), report)
            for line in _lines(parsed.output, course, counted, variants, parsed.name or course.hpa):
                say(line)
            shown += counted.count
            seen |= counted.seen
        except (RecordingError, ManifestError) as error:
            sys.stdout.flush()
            code = complain(str(error), BAD_INPUT)
        sys.stdout.flush()
        for note in () if course is None else course.notes:
            complain(note, DONE)
            if report is not None:
                report.note(note)
    if parsed.name and not shown and code == DONE:
        others = f"; found {listed(seen, parsed.name)}" if seen else ""
        return complain(f"--name: the recordings have no sync of {parsed.name}{others}", BAD_INPUT)
    if report is not None:
        code = max(code, _write(parsed.report, report, parsed.paths))
    return code


class _Counted:
    """Yields the frames that match `--name` and adds them to the report. `seen` collects all HPA keys."""

    def __init__(self, course: ReplaySource, name: str, ways: tuple[Variant, ...], report: Report | None) -> None:
        self._course, self._name, self._ways, self._report = course, name, ways, report
        self.count = 0
        self.seen: set[str] = set()
        if report is not None:
            report.begin(course.name)

    def __iter__(self) -> Iterator[Frame]:
        for frame in self._course.frames(self._ways):
            self.seen.add(frame.hpa)
            if self._name in ("", frame.hpa):
                self.count += 1
                if self._report is not None:
                    self._report.add(frame)
                yield frame


def _ways(output: str, variants: tuple[Variant, ...], report: Report | None) -> tuple[Variant, ...]:
    """Return the variants to compute. JSON output alone does not need the recorded baseline."""
    if not variants:
        return (AS_RECORDED,)
    return variants if output == "json" and report is None else (AS_RECORDED, *variants)


def _lines(
    output: str, course: ReplaySource, frames: _Counted, variants: tuple[Variant, ...], hpa: str
) -> Iterator[str]:
    """Format the frames. `hpa` is empty if they may belong to several HPAs."""
    if output == "json":
        return json_lines(course, iter(frames), variants or (AS_RECORDED,), named=not hpa)
    wide = sys.stdout.isatty() and shutil.get_terminal_size().columns >= WIDE
    told = (
        comparison_lines(course, iter(frames), variants, hpa)
        if variants
        else timeline_lines(course, iter(frames), hpa, bars=wide)
    )
    return map(escape_controls, told)  # Recordings contain untrusted error messages.


def _write(path: Path, report: Report, replayed: list[Path]) -> int:
    names = [one.name for one in replayed[:NAMED_MAX]]
    more = "" if len(replayed) <= NAMED_MAX else ", …"
    code = stored(path, report.page(f"Replay of {', '.join(names)}{more}"))
    for text in report.partial() if code == DONE else ():
        complain(f"--report: {path}: {text}", DONE)
    return code


def _check(paths: list[Path], asked: tuple[Asked, ...]) -> int:
    """Compare every recording with its own outcomes."""
    passed = failed = 0
    code = DONE
    way = asked[0] if asked else Asked(AS_RECORDED)
    for path in paths:
        try:
            [opened] = group_recordings([path])
            course = opened()
            result = check_source(course, way.of(course, "", "use --name instead of --check"))
        except (RecordingError, ManifestError) as error:
            failed += 1
            code = complain(str(error), BAD_INPUT)
            continue
        for note in result.notes:
            complain(note, DONE)
        if result.damaged and not result.compared:
            failed += 1
            code = complain(f"{path}: none of its syncs can be compared", BAD_INPUT)
        elif result.inputs_only and not result.compared:
            failed += 1
            code = complain(f"{path}: the recording has only inputs, and no outcomes to compare", BAD_INPUT)
        elif result.differing:
            failed += 1
            code = max(code, NO)
            say(f"{path}: {result.differing} of {result.compared} ticks differ", *map(escape_controls, result.lines))
        else:
            passed += 1
    say(f"{passed} passed, {failed} failed")
    return code


def _asked(parsed: argparse.Namespace) -> tuple[Asked, ...]:
    """Parse `--set`, `--hpa` and `--variant`. An empty result means replaying as recorded.

    Raises:
        VariantError: A variant is malformed, or there are too many.
        LoadError, ManifestError: A manifest cannot be used.
    """
    ways = [[part.strip() for part in text.split(",")] for text in parsed.variants]
    if parsed.assignments or parsed.hpa is not None:
        files = [] if parsed.hpa is None else [f"hpa={parsed.hpa}"]
        ways.insert(0, [*parsed.assignments, *files])
    check_stdin(chain.from_iterable(ways))
    asked = [_variant(parts) for parts in ways]
    if len(asked) > VARIANTS_MAX:
        raise VariantError(f"too many variants: {len(asked)} (at most {VARIANTS_MAX})")
    if parsed.check and len(asked) > 1:
        raise VariantError("--check accepts at most one variant")
    return tuple(asked)


def _variant(parts: list[str]) -> Asked:
    assignments, files = parted(parts)
    if len(files) > 1:
        raise VariantError(f"{', '.join(files)}: a variant takes one manifest; use a --variant for each")
    if files == [""]:
        raise VariantError("'hpa=' needs a file name")
    override_settings(Settings(), assignments)
    return Asked(Variant(", ".join(parts), assignments), Manifest(files[0]) if files else None)
