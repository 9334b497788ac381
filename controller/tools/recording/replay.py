"""Replay recordings of either format under one or more variants."""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, Final, Protocol

import msgspec

from controller.algorithm.record import SyncInputs
from controller.algorithm.result import Decision, Write
from controller.api.codec.errors import DecodeError
from controller.api.spec import Settings
from controller.tools.formatting import plural
from controller.tools.recording.format_v1 import Outcome, Recording, V1Header
from controller.tools.recording.format_v2 import Header, Tick
from controller.tools.recording.lines import (
    FORMAT_V1,
    FORMAT_V2,
    RecordingError,
    TruncatedError,
    decode_line,
    read_header,
    read_lines,
)
from controller.tools.recording.replay_v1 import Replay, build_settings
from controller.tools.recording.replay_v2 import WhatIf, build_inputs, replay_tick
from controller.tools.timeline import format_reasons, format_time
from controller.tools.variants import AS_RECORDED, Variant
from controller.util.text import printable
from controller.util.timestamps import parse_rfc3339

_HEADERS: Final = {FORMAT_V1: msgspec.json.Decoder(V1Header), FORMAT_V2: msgspec.json.Decoder(Header)}
_TICK: Final = msgspec.json.Decoder(Tick)
DAMAGED_LINES_SHOWN: Final = 3


class ReplayedSync(msgspec.Struct, frozen=True):
    """The result of one sync under one variant. `outcome` is None if the status cannot be serialized."""

    outcome: Outcome | None
    decision: Decision


class Frame(msgspec.Struct, frozen=True):
    """One recorded sync and its replay under each variant. `t` is in seconds since the recording started.

    `inputs`, `write` and `blocked` describe the sync as recorded, provided that the first variant is `AS_RECORDED`.
    """

    hpa: str
    t: float
    recorded: Outcome | None
    syncs: tuple[ReplayedSync, ...]
    inputs: SyncInputs
    write: Write | None = None
    blocked: str = ""


class ReplaySource(Protocol):
    """A recording that can be replayed once. It may span several files of the same run.

    Attributes:
        name, about: The display name and description.
        hpa: The key of the only HPA, or empty if the recording can contain several.
        settings: The controller's settings when the recording started.
        notes: Warnings about the recording, collected while `frames` runs.
        skipped_lines: The number of malformed lines so far.
    """

    name: str
    about: str
    hpa: str
    settings: Settings
    notes: list[str]
    skipped_lines: int

    def frames(self, variants: Sequence[Variant]) -> Iterator[Frame]:
        """Yield every sync in order.

        Raises:
            RecordingError: A file is malformed.
        """
        ...


class V1Source:
    """The `ReplaySource` for an `hpa-recording/1` file."""

    def __init__(self, path: Path) -> None:
        """Read the header. Raises `RecordingError` if the file is unreadable."""
        self._recording = Recording(path)
        header = self._recording.header
        self.name = header.name
        self.about = header.about
        self.settings = build_settings(header)
        metadata = header.hpa.get("metadata")
        found = metadata if isinstance(metadata, dict) else {}
        self.hpa = f"{found.get('namespace') or 'default'}/{found.get('name') or header.name}"
        self.notes: list[str] = []
        version = self.settings.gates.version
        if not f"{header.kubernetes.removeprefix('v')}.".startswith(f"{version}."):
            self.notes.append(
                f"{path}: unsupported Kubernetes version {header.kubernetes!r:.40}; replaying as {version}"
            )
        self.skipped_lines = 0

    def frames(self, variants: Sequence[Variant]) -> Iterator[Frame]:
        """Yield every sync, stopping at the first malformed line."""
        path = self._recording.path
        header = self._recording.header
        try:
            replays = [Replay(header, variant.get_settings(self.settings), variant) for variant in variants]
        except DecodeError as error:
            raise RecordingError(f"{path}:1: {error}") from error
        for number, tick in self._recording.ticks():
            try:
                syncs = tuple(ReplayedSync(*replay.step(tick)) for replay in replays)
            except DecodeError as error:
                raise RecordingError(f"{path}:{number}: {error}") from error
            yield Frame(self.hpa, tick.t, tick.outcome, syncs, replays[0].inputs, replays[0].write)


class V2Source:
    """The `ReplaySource` for the `hpa-recording/2` files of one run."""

    def __init__(self, parts: Sequence[tuple[Path, Header]]) -> None:
        """Sort the run's files, given as at least one (path, header) pair."""
        self.notes: list[str] = []
        self.skipped_lines = 0
        by_number: dict[int, tuple[Path, Header]] = {}
        for path, header in parts:
            known, _ = by_number.setdefault(header.part, (path, header))
            if known != path:
                self.notes.append(f"{path}: skipped: duplicate of {known} (part {header.part} of run {header.run})")
        self._parts = [by_number[number] for number in sorted(by_number)]
        (first_path, first) = self._parts[0]
        (_, last) = self._parts[-1]
        self.name = first.run
        files = "" if len(self._parts) == 1 else f", {len(self._parts)} files"
        self.about = f"{first.program} since {first.start}{files}"
        self.hpa = first.hpa
        self.settings = first.settings
        if last.part - first.part + 1 != len(self._parts):
            self.notes.append(f"{first_path.parent}: partial: some files of run {self.name} are missing")

    def frames(self, variants: Sequence[Variant]) -> Iterator[Frame]:
        """Yield every sync. An unreadable file raises its error only after the remaining files are replayed."""
        what_ifs = [
            None if variant == AS_RECORDED else WhatIf(variant.get_settings(self.settings), variant)
            for variant in variants
        ]
        failed: RecordingError | None = None
        for path, header in self._parts:
            # The emulated version changes between files if the cluster was upgraded during the run.
            for variant, what_if in zip(variants, what_ifs, strict=True):
                if what_if is not None:
                    what_if.settings = variant.get_settings(header.settings)
            try:
                for number, tick in self._read_ticks(path):
                    yield _build_frame(f"{path}:{number}", tick, header.settings, what_ifs)
            except RecordingError as error:
                if failed is not None:
                    self.notes.append(str(failed))
                failed = error
        if failed is not None:
            raise failed

    def _read_ticks(self, path: Path) -> Iterator[tuple[int, Tick]]:
        """Yield each valid tick of a file with its line number. Malformed and truncated lines become notes.

        Raises:
            RecordingError: The file is unreadable or corrupt, or an HPA's ticks are out of order.
        """
        lines = read_lines(path)
        read_header(path, lines, _HEADERS)
        previous: dict[str, int] = {}
        used = skipped = 0
        try:
            for number, line in lines:
                try:
                    tick: Tick = decode_line(path, number, line, _TICK)
                except TruncatedError:
                    raise
                except RecordingError as error:
                    skipped += 1
                    self.skipped_lines += 1
                    if skipped <= DAMAGED_LINES_SHOWN:
                        self.notes.append(f"{error}; partial: skipping this line")
                    elif skipped == DAMAGED_LINES_SHOWN + 1:
                        self.notes.append(f"{path}:{number}: partial: skipping this and all further malformed lines")
                    continue
                before = previous.get(tick.hpa)
                monotonic_ns = tick.now.monotonic_ns
                if before is not None and monotonic_ns <= before:
                    raise RecordingError(
                        f"{path}:{number}: the sync of {printable(tick.hpa)} at {monotonic_ns} ns "
                        f"follows a sync at {before} ns; ticks must be in order"
                    )
                previous[tick.hpa] = monotonic_ns
                used += 1
                yield number, tick
        except TruncatedError as error:
            self.notes.append(f"{error}; partial: replaying {used} complete {plural('sync', used)}")


def _build_frame(location: str, tick: Tick, settings: Settings, what_ifs: Sequence[WhatIf | None]) -> Frame:
    try:
        syncs = tuple(
            ReplayedSync(*(replay_tick(tick, settings) if what_if is None else what_if.step(tick)))
            for what_if in what_ifs
        )
    except IndexError as error:
        raise RecordingError(f"{location}: a pod's template index is out of range") from error
    except ArithmeticError as error:
        raise RecordingError(f"{location}: a number is out of range: {error}") from error
    return Frame(tick.hpa, tick.t, tick.outcome, syncs, build_inputs(tick, settings), tick.write, tick.blocked)


def group_recordings(paths: Sequence[Path]) -> Iterator[Callable[[], ReplaySource]]:
    """Group files by run and return a function that opens each group, in order of first appearance.

    Those functions raise `RecordingError` if the recording is unreadable.
    """
    runs: dict[str, list[tuple[Path, Header]]] = {}
    openers: list[Callable[[], ReplaySource]] = []
    for path in paths:
        try:
            header = _read_header(path)
        except RecordingError:
            header = None  # The error is raised again when the caller opens the file.
        if isinstance(header, Header):
            # A single-HPA stream is complete in one file, even if it shares a run ID.
            parts = runs.setdefault(str(path) if header.hpa else header.run, [])
            if not parts:
                openers.append(partial(V2Source, parts))
            parts.append((path, header))
        else:
            openers.append(partial(_open, path))
    return iter(openers)


def _read_header(path: Path) -> V1Header | Header:
    with closing(read_lines(path)) as lines:
        header: V1Header | Header = read_header(path, lines, _HEADERS)
    return header


def _open(path: Path) -> ReplaySource:
    header = _read_header(path)
    return V1Source(path) if isinstance(header, V1Header) else V2Source([(path, header)])


DIFFERING_TICKS_SHOWN: Final = 3
UNDEFINED_AVERAGE: Final = "-9223372036854775808m"
"""The average that upstream reports for zero replicas. It matches any value."""

_TIME: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}T")


class CheckResult(msgspec.Struct):
    """The result of checking one recording.

    Attributes:
        compared, differing: The number of ticks compared, and the number that differ.
        lines: A report of the first few differences.
        notes: Warnings about the recording, such as missing data.
        damaged: Whether malformed lines were skipped.
        inputs_only: The number of ticks without a recorded outcome.
    """

    compared: int = 0
    differing: int = 0
    lines: list[str] = []
    notes: list[str] = []
    damaged: bool = False
    inputs_only: int = 0


def check_source(source: ReplaySource, variant: Variant) -> CheckResult:
    """Replay a recording and compare every recorded outcome.

    Raises:
        RecordingError: The recording is unreadable or malformed.
    """
    result = CheckResult()
    had_undefined_average: dict[str, bool] = {}
    for frame in source.frames((variant,)):
        [sync] = frame.syncs
        if sync.outcome is None:
            continue
        if frame.recorded is None:
            result.inputs_only += 1
            continue
        result.compared += 1
        # When the undefined average appears or disappears, only upstream's status is sure to change.
        is_undefined = UNDEFINED_AVERAGE in str(frame.recorded.status)
        compare_writes = had_undefined_average.get(frame.hpa, False) == is_undefined
        had_undefined_average[frame.hpa] = is_undefined
        differences = diff_outcomes(frame.recorded, sync.outcome, compare_writes=compare_writes)
        result.differing += bool(differences)
        if differences and result.differing <= DIFFERING_TICKS_SHOWN:
            hpa = "" if source.hpa else f"{frame.hpa} "
            result.lines.append(f"  {hpa}t={format_time(frame.t).removesuffix(' s')}: {format_reasons(sync.decision)}")
            result.lines.extend(f"    {difference}" for difference in differences)
    if (more := result.differing - DIFFERING_TICKS_SHOWN) > 0:
        result.lines.append(f"  and {more} more {plural('tick', more)}")
    result.notes = source.notes
    result.damaged = bool(source.skipped_lines)
    return result


def diff_outcomes(recorded: Outcome, decided: Outcome, *, compare_writes: bool = True) -> list[str]:
    """Return one line per differing field. `statusWrites` is compared only if `compare_writes` is set."""
    fields: list[tuple[str, Any, Any]] = [("scaledTo", recorded.scaled_to, decided.scaled_to)]
    if compare_writes:
        fields.append(("statusWrites", recorded.status_writes, decided.status_writes))
    fields.append(("events", list(map(" ".join, recorded.events)), list(map(" ".join, decided.events))))
    fields.extend(_diff_json("status", recorded.status, decided.status))
    return [f"{path}: recorded {left!r}, decided {right!r}" for path, left, right in fields if left != right]


def _diff_json(path: str, recorded: Any, decided: Any) -> Iterator[tuple[str, Any, Any]]:
    if recorded in (decided, UNDEFINED_AVERAGE):
        return
    if isinstance(recorded, dict) and isinstance(decided, dict):
        for key in recorded | decided:
            yield from _diff_json(f"{path}.{key}", recorded.get(key), decided.get(key))
    elif isinstance(recorded, list) and isinstance(decided, list) and len(recorded) == len(decided):
        for index, (left, right) in enumerate(zip(recorded, decided, strict=True)):
            yield from _diff_json(f"{path}[{index}]", left, right)
    # An observedGeneration of 0 differs from an absent field.
    elif path.endswith(".observedGeneration") or _normalize(recorded) != _normalize(decided):
        yield path, recorded, decided


def _normalize(value: Any) -> Any:
    """Convert timestamps to nanoseconds and Go zero values to None."""
    if isinstance(value, str) and _TIME.match(value):
        try:
            return parse_rfc3339(value)
        except ValueError:
            return value
    return value or None
