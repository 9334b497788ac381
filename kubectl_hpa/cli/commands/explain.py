"""`kubectl hpa explain`: show the reasons for an HPA's recent scaling decisions."""

import argparse
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace
from rich.text import Text

from controller.recorder.rows import TopQuery
from controller.util.exit_codes import EXIT_OK
from controller.util.flags import int_between
from controller.util.text import plural, printable
from controller.util.timestamps import parse_rfc3339
from kubectl_hpa.cli.connection_flags import (
    add_builtin_flags,
    add_connection_flags,
    add_hpa_arguments,
    build_location,
    resolve_hpa,
)
from kubectl_hpa.cli.evidence import format_metrics
from kubectl_hpa.cli.flags import add_output_flag
from kubectl_hpa.cli.output import format_table, get_width, print_object, print_retry, print_styled, wrap_block
from kubectl_hpa.cli.prometheus_flags import add_prometheus_flags, read_server_settings
from kubectl_hpa.diagnosis.finding import ReportedFinding, Severity
from kubectl_hpa.explain.history import fold
from kubectl_hpa.explain.model import (
    LAST_DEFAULT,
    LAST_MAX,
    ExplainResponse,
    Explanation,
    HistoryEntry,
    HistoryReport,
    MetricExplanation,
    RequestCounts,
    SyncReport,
    format_alternatives,
    list_steps,
)
from kubectl_hpa.text.errors import CommandError, UsageError
from kubectl_hpa.text.formatting import format_promql
from kubectl_hpa.text.localtime import (
    TIME_OF_DAY,
    FutureTimeError,
    Moment,
    format_local,
    get_system_zone_name,
    parse_moment,
    use_zone,
)
from kubectl_hpa.text.names import HpaName
from kubectl_hpa.text.shell import format_commands, hpa_command

if TYPE_CHECKING:
    from kubectl_hpa.collect.session import Session

USAGE: Final = "[NAMESPACE/]NAME [-n NAMESPACE] [--at TIME | --since TIME | --last N] [--watch] [-v] [FLAGS]"
WIDTH_MIN: Final = 60
WIDTH_MAX: Final = 200
_SERIES_SHOWN: Final = 5
_CLOSE_MS: Final = 60_000
_NOTE_COLUMNS_MIN: Final = 30
_COLORS: Final = {"up": "green", "down": "green", "failure": "red"}


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `explain`."""
    add_hpa_arguments(parser)
    period = parser.add_mutually_exclusive_group()
    period.add_argument(
        "--at",
        type=_check_time,
        metavar="TIME",
        help='explain the decision at a local time, such as 14:02, "yesterday 14:02" or 2026-01-31T13:02Z',
    )
    period.add_argument(
        "--since",
        type=_check_time,
        metavar="TIME",
        help="list the decisions since a time, or for a duration such as 2h",
    )
    period.add_argument(
        "--last",
        type=int_between(1, LAST_MAX),
        default=LAST_DEFAULT,
        metavar="N",
        help=f"number of syncs to show; earlier syncs are summarized (default 1, at most {LAST_MAX})",
    )
    parser.add_argument("-w", "--watch", action="store_true", help="keep showing new syncs, following leader changes")
    parser.add_argument("--rescales", action="store_true", help="list only the decisions that changed the replicas")
    parser.add_argument("-v", "--verbose", action="store_true", help="also show the calculation and the raw errors")
    add_output_flag(parser)
    add_prometheus_flags(parser)
    add_connection_flags(parser)
    add_builtin_flags(parser)


def _check_time(text: str) -> str:
    """Reject a malformed time. Only the controller's clock can tell whether a time is in the future."""
    try:
        with suppress(FutureTimeError):
            parse_moment(text, time.time_ns() // 1_000_000)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    return text


async def run(args: argparse.Namespace) -> int:
    """Print the report about an HPA, and with `--watch`, again after each sync."""
    from kubectl_hpa.collect.session import open_session

    async with open_session(build_location(args), read_server_settings(args)) as session:
        explainer = _Explainer(args, session)
        with use_zone(get_system_zone_name() if args.output == "text" else ""):
            separator = ""
            async for response in session.poll(explainer.fetch, watch=args.watch, on_error=print_retry):
                if response is not None:
                    _show(args, response, explainer.moment, separator)
                    separator = "\n"
    return EXIT_OK


class _Explainer:
    """Fetches what the arguments ask for, and after that, each new sync.

    Attributes:
        moment: The time in `--at` or `--since`, once it is known, or None.
    """

    def __init__(self, args: argparse.Namespace, session: "Session") -> None:
        self._args = args
        self._session = session
        self._hpa = resolve_hpa(args, session.namespace)
        self._is_first = True
        self._revision: object = None
        self.moment: Moment | None = None

    async def fetch(self) -> ExplainResponse | None:
        """Return the next response, or None if the controller has not synced the HPA since the last one."""
        from kubectl_hpa.collect.session import Reached
        from kubectl_hpa.explain.past import HistoryQuery
        from kubectl_hpa.explain.sync_report import Depth
        from kubectl_hpa.report.decisions import explain_latest, explain_past

        args = self._args
        hpa = self._hpa
        depth = Depth.ALTERNATIVES if args.output == "text" else Depth.RAW
        source = await self._session.ask_controller(TopQuery(hpa.namespace, hpa.name, states=True))
        is_first = self._is_first
        self._is_first = False

        if is_first and (args.at or args.since):
            self.moment = moment = _parse_moment_at(args, source.now_ns)
            query = HistoryQuery(at=moment.start_ms, span=moment.span_ms) if args.at else HistoryQuery(moment.start_ms)
            return await explain_past(self._session, source, hpa, query, depth)

        revision = source.get_revision(str(hpa)) if isinstance(source, Reached) else None
        if revision is not None and revision == self._revision:
            return None
        response = await explain_latest(self._session, source, hpa, args.last if is_first else 1, depth)
        self._revision = revision
        return response


def _show(args: argparse.Namespace, response: ExplainResponse, moment: Moment | None, separator: str) -> None:
    if args.output != "text":
        print_object(response, args.output, stream=args.watch)
        return
    if args.rescales:
        response = _keep_rescales(response)
    sys.stdout.write(separator)
    print_styled(render_explanation(response, get_width(), moment, is_period=not args.at, verbose=args.verbose))


def explain_error(args: argparse.Namespace, error: CommandError) -> bool:
    """Print an explanation if the error is that KEDA has created no HPA. Return whether it was printed."""
    from kubectl_hpa.cli.lookup import MissingHpaError

    if not isinstance(error, MissingHpaError) or args.output != "text":
        return False
    for finding in error.findings:
        cause = ReportedFinding.from_finding(finding)
        lines = ("No decision: KEDA has created no HPA.", "", _format_cause(cause))
        fix = (f"  {line}" for line in cause.format_fix())
        print_styled([Text(cause.about, style="bold"), *_wrap((*lines, *fix), get_width())])
    return bool(error.findings)


def _parse_moment_at(args: argparse.Namespace, now_ns: int) -> Moment:
    try:
        return parse_moment(args.at or args.since, now_ns // 1_000_000)
    except ValueError as error:
        raise UsageError(f"{'--at' if args.at else '--since'}: {error}") from error


def _keep_rescales(response: ExplainResponse) -> ExplainResponse:
    if (history := response.history) is None:
        return replace(
            response, syncs=(*(sync for sync in response.syncs[:-1] if sync.scaled_to is not None), response.syncs[-1])
        )
    entries = tuple(entry for entry in history.entries if entry.kind in ("up", "down", "external", "gap"))
    return replace(response, history=replace(history, entries=entries))


def render_explanation(
    response: ExplainResponse,
    width: int,
    moment: Moment | None = None,
    *,
    is_period: bool = False,
    verbose: bool = False,
) -> Iterator[Text]:
    """Yield a table of decisions and the explanation of one, wrapped to `width` columns, in local time.

    `moment` is the time that the user asked about, or the start of the period if `is_period` is set.
    """
    width = max(WIDTH_MIN, min(width, WIDTH_MAX))
    history = response.history
    if response.partial:
        yield from _wrap([f"partial: {response.partial}"], width, "yellow")
    if history is None or moment is None:
        if earlier := [sync.entry for sync in response.syncs[:-1] if sync.entry]:
            yield from (*_render_table(fold(earlier), width), Text(""))
        yield from _render_sync(response, width, verbose=verbose)
        return
    when = format_local(moment.start_ms)
    yield Text(f"Decisions of {response.hpa} {'since' if is_period else 'around'} {when}", style="bold")
    yield from _render_table(history.entries, width) if history.entries else [Text("  none found")]
    if not is_period:  # The answer comes last, where a long list cannot push it off the screen.
        yield from (Text(""), *_render_selected(response, history, moment, width, verbose=verbose))
    if verbose or not history.is_complete:
        notes = history.coverage if verbose else history.coverage[:1]
        notes += response.notes
        yield from _wrap(["", *(f"note: {note}" for note in notes)], width, "yellow")


def _render_selected(
    response: ExplainResponse, history: HistoryReport, moment: Moment, width: int, *, verbose: bool
) -> Iterator[Text]:
    selected = history.selected
    missing = f"The history has no decision at {format_local(moment.start_ms)}."
    if selected is None:
        yield from _wrap([missing], width, "yellow")
        return
    if abs(selected.at_ms - moment.start_ms) >= _CLOSE_MS:
        yield from _wrap([f"{missing} This is the closest one."], width, "yellow")
    if response.syncs:
        if selected.kind == "external":
            yield from _wrap([selected.summary, ""], width, "yellow")
        yield from _render_sync(response, width, verbose=verbose)
        return
    yield Text.assemble((response.hpa, "bold"), f"  {format_local(selected.at_ms)}")
    with use_zone(get_system_zone_name()):
        description = selected.describe()
    yield from _wrap([description], width, _COLORS.get(selected.kind, ""))
    yield from _wrap([f"note: {selected.describe_origin()}"], width, "yellow")


def _render_table(entries: Sequence[HistoryEntry], width: int) -> Iterator[Text]:
    """Yield a row for each entry. A line marks each change of the date or the time zone's name."""
    has_several_metrics = len({entry.metric for entry in entries} - {""}) > 1
    rows: list[tuple[str, ...]] = [("TIME", "REPLICAS", "VALUE/TARGET", "LIMIT", "SYNCS", "NOTE")]
    for entry in entries:
        value = f"{entry.value} {entry.metric}" if has_several_metrics and entry.value else entry.value
        note = " ".join((f"Event: {entry.note}" if entry.is_event else entry.note).split())
        cells = format_local(entry.at_ms, None, TIME_OF_DAY), _format_change(entry), value, entry.limit
        rows.append((*(printable(cell) or "-" for cell in cells), str(entry.count), printable(note)))
    header, *lines = format_table([row[:-1] for row in rows])
    column = max(map(len, (header, *lines))) + 3
    days = [format_local(entry.at_ms, None, "%Y-%m-%d (%Z)") for entry in entries]
    yield Text(f"{header:<{column}}NOTE" if any(row[-1] for row in rows[1:]) else header, style="bold")
    room = max(width - column, _NOTE_COLUMNS_MIN)
    for index, (entry, line, row) in enumerate(zip(entries, lines, rows[1:], strict=True)):
        if index and days[index] != days[index - 1]:
            yield Text(days[index], style="dim")
        note = row[-1] if len(row[-1]) <= room else f"{row[-1][: room - 1]}…"
        yield Text(f"{line:<{column}}{note}".rstrip(), style=_COLORS.get(entry.kind, ""))


def _format_change(entry: HistoryEntry) -> str:
    before = "" if entry.replicas is None else str(entry.replicas)
    if entry.scaled_to is not None or entry.kind == "external":
        return f"{before} → {entry.desired if entry.scaled_to is None else entry.scaled_to}".lstrip()
    return before if entry.desired in (None, entry.replicas) else f"{before} (not {entry.desired})"


def _render_sync(response: ExplainResponse, width: int, *, verbose: bool) -> Iterator[Text]:
    sync = response.syncs[-1]
    explained = sync.explained
    at_ms = parse_rfc3339(sync.time) // 1_000_000

    def render(lines: Iterable[str], style: str = "") -> Iterator[Text]:
        return _wrap(lines, width, style)

    yield Text.assemble((response.hpa, "bold"), f"  {format_local(at_ms)}")
    yield from render([explained.summary], _choose_color(sync))
    yield from render(_format_diagnosis(response))
    if explained.not_written:
        yield from render([f"not applied: {explained.not_written}"], "yellow")
    if response.evidence:
        rows_max = None if verbose else _SERIES_SHOWN
        yield from render(format_metrics(response.evidence, explained.causes, width, rows_max))
    yield from render(_format_causes(explained, "advice"))
    for title, lines in _list_sections(explained, verbose=verbose, has_evidence=response.evidence is not None):
        if new := [line for line in lines if line not in explained.stated_extensions]:
            yield from (Text(""), *render([title], "bold"), *render(f"  {line}" for line in new))

    notes = list(response.notes)
    if verbose:
        notes += (*explained.notes, f"decided with the rules of Kubernetes {explained.kubernetes_version}")
    if notes:
        yield from render(["", *(f"note: {note}" for note in notes)], "yellow")


def _format_cause(cause: ReportedFinding) -> str:
    label = "problem" if cause.severity == "problem" else "warning"
    if cause.is_inferred:
        label = "possible cause"
    return f"{label}: {cause.text} [{cause.code}]"


def _format_causes(explained: Explanation, severity: Severity) -> Iterator[str]:
    """Yield each cause of a severity with its fix. A cause that the headline states gets only its code."""
    for cause in explained.causes:
        if cause.severity != severity:
            continue
        if cause.text == explained.reason:
            yield f"  code: {cause.code}"
        else:
            yield from ("", _format_cause(cause))
        yield from (f"  {line}" for line in cause.format_fix())


def _format_diagnosis(response: ExplainResponse) -> Iterator[str]:
    """Yield the problems, and the error unless something else shows it."""
    explained = response.syncs[-1].explained
    yield from _format_causes(explained, "problem")
    if response.evidence:
        return

    problems = [cause for cause in explained.causes if cause.severity == "problem"]
    is_diagnosed = any(cause.link != "response" for cause in problems)
    if explained.error and not is_diagnosed and explained.error != explained.reason:
        yield from ("", f"error: {explained.error}")

    lacks_fix = bool(explained.error) or not all(cause.format_fix() for cause in problems)
    has_next_step = is_diagnosed and any(cause.format_fix() for cause in problems)
    if lacks_fix and not has_next_step:
        doctor = hpa_command("doctor", HpaName.from_key(response.hpa))
        yield from ("  next step: look at the evidence", f"    {format_commands(doctor)}")


def _list_sections(explained: Explanation, *, verbose: bool, has_evidence: bool) -> Iterator[tuple[str, Iterable[str]]]:
    yield "What would change the result", format_alternatives(explained)
    yield "Metric source", _describe_default_rules(explained.metrics)
    if verbose:
        yield from list_steps(explained)
        if not explained.is_from_status:
            yield "API requests and data age", (*_format_requests(explained.requests), *_format_ages(explained.metrics))
        return
    doubted = {cause.metric for cause in explained.causes}
    for metric in explained.metrics:
        for query in metric.queries if metric.name in doubted and not has_evidence else ():
            yield f"Query for {metric.name}", [f"  {format_promql(query.promql)}", f"It {query.result}."]
    yield "Extensions", explained.extensions


def _describe_default_rules(metrics: tuple[MetricExplanation, ...]) -> Iterator[str]:
    for metric in metrics:
        if any(query.is_default_rule for query in metric.queries):
            yield f"{metric.name} comes from the default rules: a gauge's value, or a counter's five-minute rate"


def _wrap(lines: Iterable[str], width: int, style: str = "") -> Iterator[Text]:
    return (Text(line, style=style) for line in wrap_block(lines, width))


def _format_requests(requests: RequestCounts) -> Iterator[str]:
    shared = " (may be shared with other HPAs)" if requests.metrics else ""
    parts = [f"{requests.metrics} metrics {plural('request', requests.metrics)}{shared}"]
    if requests.scale_writes:
        parts.append("1 scale write")
    if requests.status_writes:
        parts.append("1 status write")
    if requests.events:
        parts.append(f"{requests.events} {plural('event', requests.events)}")
    yield ", ".join(parts)


def _format_ages(metrics: tuple[MetricExplanation, ...]) -> Iterator[str]:
    for metric in metrics:
        if metric.holds:
            continue
        if metric.ages_s is None:
            if not metric.error:
                hint = " (see --prometheus-sample-times)" if metric.queries else ""
                yield f"{metric.name}: samples have no timestamp{_format_origin(metric)}{hint}"
            continue
        newest, oldest = metric.ages_s
        age = f"{newest:g} s" if newest == oldest else f"{newest:g} to {oldest:g} s"
        yield f"{metric.name}: samples were {age} old{_format_origin(metric)}"


def _format_origin(metric: MetricExplanation) -> str:
    descriptions = {"annotation": "the query in the HPA's annotation", "configured": "a query in prometheus.queries"}
    origin = descriptions.get(metric.origin, metric.origin)
    return f", from {origin}" if origin else ""


def _choose_color(sync: SyncReport) -> str:
    if sync.desired is None:
        return "yellow" if not sync.explained.error else "red"
    return "green" if sync.scaled_to is not None else ""
