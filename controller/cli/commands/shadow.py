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
from controller.cli.output import BAD_INPUT, complain, say
from controller.cli.remote.client import reached
from controller.cli.remote.flags import add_hpa, add_whereabouts, count_between, hpa_of, misnamed, whereabouts_of
from controller.cli.remote.request import asked, finished

USAGE: Final = "[[NAMESPACE/]NAME] [-n NAMESPACE] [--last N] [--output text|json] [FLAGS]"
LAST_DEFAULT: Final = 5
LAST_MAX: Final = 1_000_000
METRICS: Final = "currentMetrics"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `shadow`."""
    add_hpa(parser, nargs="?", help="show only this HPA (default: all, or all in --namespace)")
    parser.add_argument(
        "--last",
        type=count_between(0, LAST_MAX),
        default=None,
        metavar="N",
        help=f"number of recent differences to show (default {LAST_DEFAULT}, or all with -o json)",
    )
    add_output_flag(parser)
    add_whereabouts(parser)


def run(parsed: argparse.Namespace) -> int:
    """Query the controller and print the comparison."""
    if problem := misnamed(parsed):
        return complain(f"shadow: {problem}", BAD_INPUT)
    return finished(_shadow(parsed))


async def _shadow(parsed: argparse.Namespace) -> None:
    async with reached(whereabouts_of(parsed)) as controller:
        body, comparison = await asked(controller, PATH, ShadowResponse)
        own_namespace = controller.namespace
    hpa = "/".join(hpa_of(parsed, own_namespace)) if parsed.hpa else parsed.namespace and f"{parsed.namespace}/"
    if parsed.output == "json":
        every = not hpa and parsed.last is None
        say(body.decode() if every else msgspec.json.encode(_about(comparison, hpa, parsed.last)).decode())
    else:
        width = shutil.get_terminal_size((100, 40)).columns if sys.stdout.isatty() else 120
        say(*lines(comparison, hpa, LAST_DEFAULT if parsed.last is None else parsed.last, width))


def _about(page: ShadowResponse, hpa: str, last: int | None) -> ShadowResponse:
    """Keep the HPAs that match `hpa` and their `last` differences. None keeps all differences."""
    hpas = tuple(one for one in page.hpas if _chosen(hpa, one.hpa))
    latest = [one for one in page.latest if _chosen(hpa, one.hpa)]
    return ShadowResponse(
        comparisons=sum(one.comparisons for one in hpas),
        differences=Differences(sum(one.differences.input for one in hpas), sum(one.differences.logic for one in hpas)),
        hpas=hpas,
        left_to_others={key: writer for key, writer in page.left_to_others.items() if _chosen(hpa, key)},
        latest=tuple(latest if last is None else latest[-last:] if last > 0 else ()),
    )


def lines(page: ShadowResponse, hpa: str, last: int, width: int) -> Iterator[str]:
    """Yield the agreement rate, a table of HPAs with the most differences first, and the latest differences.

    `hpa` is a filter: `namespace/name`, `namespace/`, or "" for all HPAs.
    """
    page = _about(page, hpa, last)
    hpas, left = page.hpas, page.left_to_others
    if left:
        for key, writer in sorted(left.items()):
            yield f"{key} is skipped because {printable(writer)} is updating it"
        yield ""
    if not hpas:
        yield "no decisions by another controller observed" + (f" for {hpa.rstrip('/')}" if hpa else "")
        return
    compared = sum(one.comparisons for one in hpas)
    agreeing = sum(one.agreeing for one in hpas)
    # Round down, so that 100% means that every decision agrees.
    share = f"{1000 * agreeing // compared / 10:.1f}%" if compared else "none"
    yield f"{agreeing} of {compared} decisions agree ({share})"
    yield ""
    names = max(len("NAMESPACE/NAME"), *(len(one.hpa) for one in hpas))
    yield f"{'NAMESPACE/NAME':<{names}}  {'AGREE':>7}  INPUT-DIFF  LOGIC-DIFF"
    for one in sorted(hpas, key=lambda one: (-one.differences.logic, -one.differences.input, one.hpa)):
        yield f"{one.hpa:<{names}}  {one.agreeing:>7}  {one.differences.input:>10}  {one.differences.logic:>10}"
    for difference in page.latest:
        yield ""
        yield from _difference(difference, width)


def _chosen(hpa: str, key: str) -> bool:
    return hpa in ("", key) or (hpa.endswith("/") and key.startswith(hpa))


def _difference(one: Difference, width: int) -> Iterator[str]:
    told = f"{one.time}  {one.hpa}: {one.writer} decided differently ({one.kind}): {one.because}"
    yield from textwrap.wrap(_escaped(told), width, subsequent_indent="    ")
    for field in one.fields:
        yield f"    {field.name}"
        theirs, ours = field.theirs, field.ours
        if field.name == METRICS:
            theirs, ours = _metrics_in_words(theirs, ours)
        yield from _said("theirs", theirs, width)
        yield from _said("ours", ours, width)
    if one.theirs or one.ours:
        yield "    reasons"
        yield from _said("theirs", one.theirs, width)
        yield from _said("ours", one.ours, width)


def _metrics_in_words(theirs: str, ours: str) -> tuple[str, str]:
    """Summarize both `currentMetrics` values. Keep the JSON if it is unparsable or the summaries are identical."""
    try:
        words = [
            format_metric_statuses(parse_status({METRICS: msgspec.json.decode(text)}).metrics)
            for text in (theirs, ours)
        ]
    except (msgspec.DecodeError, DecodeError):
        return theirs, ours
    return (theirs, ours) if words[0] == words[1] else (words[0], words[1])


def _said(whose: str, text: str, width: int) -> list[str]:
    return textwrap.wrap(_escaped(text), width, initial_indent=f"      {whose:<7} ", subsequent_indent=" " * 14)


def _escaped(text: str) -> str:
    """Escape terminal control characters without truncating."""
    return printable(text, len(text))
