"""`hpa-controller shadow`: compare the decisions of hpa-controller and another HPA controller."""

import argparse
import shutil
import sys
import textwrap
from collections.abc import Iterator
from typing import Final

import msgspec

from controller.analysis.explain.formatting import format_metric_statuses
from controller.analysis.explain.shadow import PATH, Difference, Differences, ShadowResponse
from controller.api.codec.autoscalers import parse_status
from controller.api.codec.errors import DecodeError, printable
from controller.cli.flags import add_output_flag
from controller.cli.output import EXIT_USAGE, print_error, print_lines
from controller.cli.remote.client import connect_controller
from controller.cli.remote.flags import (
    add_connection_flags,
    add_hpa_arguments,
    build_location,
    int_between,
    resolve_hpa,
    validate_hpa_arguments,
)
from controller.cli.remote.request import get_json, run_request

USAGE: Final = "[[NAMESPACE/]NAME] [-n NAMESPACE] [--last N] [--output text|json] [FLAGS]"
LAST_DEFAULT: Final = 5
LAST_MAX: Final = 1_000_000
METRICS: Final = "currentMetrics"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `shadow`."""
    add_hpa_arguments(parser, nargs="?", help="show only this HPA (default: all, or all in --namespace)")
    parser.add_argument(
        "--last",
        type=int_between(0, LAST_MAX),
        default=None,
        metavar="N",
        help=f"number of recent differences to show (default {LAST_DEFAULT}, or all with -o json)",
    )
    add_output_flag(parser)
    add_connection_flags(parser)


def run(args: argparse.Namespace) -> int:
    """Query the controller and print the comparison."""
    if problem := validate_hpa_arguments(args):
        return print_error(f"shadow: {problem}", EXIT_USAGE)
    return run_request(_shadow(args))


async def _shadow(args: argparse.Namespace) -> None:
    async with connect_controller(build_location(args)) as controller:
        body, comparison = await get_json(controller, PATH, ShadowResponse)
        own_namespace = controller.namespace
    hpa = "/".join(resolve_hpa(args, own_namespace)) if args.hpa else args.namespace and f"{args.namespace}/"
    if args.output == "json":
        is_unfiltered = not hpa and args.last is None
        print_lines(
            body.decode() if is_unfiltered else msgspec.json.encode(_filter(comparison, hpa, args.last)).decode()
        )
    else:
        width = shutil.get_terminal_size((100, 40)).columns if sys.stdout.isatty() else 120
        print_lines(*format_comparison(comparison, hpa, LAST_DEFAULT if args.last is None else args.last, width))


def _filter(response: ShadowResponse, hpa: str, last: int | None) -> ShadowResponse:
    """Keep the HPAs that match `hpa` and their `last` differences. None keeps all differences."""
    hpas = tuple(item for item in response.hpas if _matches(hpa, item.hpa))
    latest = [item for item in response.latest if _matches(hpa, item.hpa)]
    return ShadowResponse(
        comparisons=sum(item.comparisons for item in hpas),
        differences=Differences(
            sum(item.differences.input for item in hpas), sum(item.differences.logic for item in hpas)
        ),
        hpas=hpas,
        left_to_others={key: writer for key, writer in response.left_to_others.items() if _matches(hpa, key)},
        latest=tuple(latest if last is None else latest[-last:] if last > 0 else ()),
    )


def format_comparison(response: ShadowResponse, hpa: str, last: int, width: int) -> Iterator[str]:
    """Yield the agreement rate, a table of HPAs with the most differences first, and the latest differences.

    `hpa` is a filter: `namespace/name`, `namespace/`, or "" for all HPAs.
    """
    response = _filter(response, hpa, last)
    hpas, skipped = response.hpas, response.left_to_others
    if skipped:
        for key, writer in sorted(skipped.items()):
            yield f"{key} is skipped because {printable(writer)} is updating it"
        yield ""
    if not hpas:
        yield "no decisions by another controller observed" + (f" for {hpa.rstrip('/')}" if hpa else "")
        return
    compared = sum(item.comparisons for item in hpas)
    agreeing = sum(item.agreeing for item in hpas)
    # Round down, so that 100% means that every decision agrees.
    share = f"{1000 * agreeing // compared / 10:.1f}%" if compared else "none"
    yield f"{agreeing} of {compared} decisions agree ({share})"
    yield ""
    names = max(len("NAMESPACE/NAME"), *(len(item.hpa) for item in hpas))
    yield f"{'NAMESPACE/NAME':<{names}}  {'AGREE':>7}  INPUT-DIFF  LOGIC-DIFF"
    for item in sorted(hpas, key=lambda item: (-item.differences.logic, -item.differences.input, item.hpa)):
        yield f"{item.hpa:<{names}}  {item.agreeing:>7}  {item.differences.input:>10}  {item.differences.logic:>10}"
    for difference in response.latest:
        yield ""
        yield from _format_difference(difference, width)


def _matches(hpa: str, key: str) -> bool:
    return hpa in ("", key) or (hpa.endswith("/") and key.startswith(hpa))


def _format_difference(item: Difference, width: int) -> Iterator[str]:
    heading = f"{item.time}  {item.hpa}: {item.writer} decided differently ({item.kind}): {item.because}"
    yield from textwrap.wrap(_escape(heading), width, subsequent_indent="    ")
    for field in item.fields:
        yield f"    {field.name}"
        theirs, ours = field.theirs, field.ours
        if field.name == METRICS:
            theirs, ours = _summarize_metrics(theirs, ours)
        yield from _format_side("theirs", theirs, width)
        yield from _format_side("ours", ours, width)
    if item.theirs or item.ours:
        yield "    reasons"
        yield from _format_side("theirs", item.theirs, width)
        yield from _format_side("ours", item.ours, width)


def _summarize_metrics(theirs: str, ours: str) -> tuple[str, str]:
    """Summarize both `currentMetrics` values. Keep the JSON if it is unparsable or the summaries are identical."""
    try:
        summaries = [
            format_metric_statuses(parse_status({METRICS: msgspec.json.decode(text)}).metrics)
            for text in (theirs, ours)
        ]
    except (msgspec.DecodeError, DecodeError):
        return theirs, ours
    return (theirs, ours) if summaries[0] == summaries[1] else (summaries[0], summaries[1])


def _format_side(side: str, text: str, width: int) -> list[str]:
    return textwrap.wrap(_escape(text), width, initial_indent=f"      {side:<7} ", subsequent_indent=" " * 14)


def _escape(text: str) -> str:
    """Escape terminal control characters without truncating."""
    return printable(text, len(text))
