"""`hpa-controller top`: list HPAs as of the controller's last sync."""

import argparse
import shutil
import sys
from typing import Final
from urllib.parse import urlencode

from rich.text import Text

from controller.analysis.explain.top import PATH, TopResponse
from controller.api import selectors
from controller.cli.commands.top.table import SORTS, order, table
from controller.cli.flags import add_output_flag
from controller.cli.output import Console
from controller.cli.remote.client import Controller
from controller.cli.remote.flags import add_whereabouts, whereabouts_of
from controller.cli.remote.request import Losses, answers, asked, finished

USAGE: Final = "[-n NAMESPACE | -A] [-l SELECTOR] [--sort COLUMN] [--watch] [FLAGS]"
_PIPED_COLUMNS: Final = 1000
_CLEARED: Final = "\x1b[H\x1b[2J"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `top`."""
    which = parser.add_mutually_exclusive_group()
    which.add_argument(
        "-n",
        "--namespace",
        default="",
        metavar="NAME",
        help="namespace to list (default: from the kubeconfig, or all with --introspection-address)",
    )
    which.add_argument("-A", "--all-namespaces", action="store_true", help="list HPAs in all namespaces")
    parser.add_argument(
        "-l", "--selector", type=_selector, default="", metavar="SELECTOR", help="label selector, such as app=web"
    )
    parser.add_argument(
        "--sort",
        choices=SORTS,
        default="name",
        help="sort order (default name); ratio (value/target), replicas, change, data (sample age) and lag put the "
        "highest first, scaled the most recent, and limit the limited HPAs",
    )
    parser.add_argument("-w", "--watch", action="store_true", help="refresh the list continuously")
    add_output_flag(parser)
    add_whereabouts(parser)


def _selector(text: str) -> str:
    try:
        selectors.parse(text)
    except selectors.SelectorError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    return text


def run(parsed: argparse.Namespace) -> int:
    """Query the controller and print the table."""
    return finished(_top(parsed))


async def _top(parsed: argparse.Namespace) -> None:
    namespace, latest, losses = "", TopResponse(()), Losses()
    screen = parsed.watch and parsed.output == "text" and sys.stdout.isatty()

    async def ask(controller: Controller) -> tuple[bytes, TopResponse]:
        nonlocal namespace
        namespace = "" if parsed.all_namespaces else parsed.namespace or controller.namespace
        query = {"namespace": namespace, "labelSelector": parsed.selector}
        given = urlencode({name: value for name, value in query.items() if value})
        return await asked(controller, f"{PATH}?{given}" if given else PATH, TopResponse)

    def lost(why: str) -> None:
        if screen:
            _show(parsed, latest, namespace, warning=f"stale data; retrying: {why}")
        else:
            losses(why)

    async for body, answer in answers(whereabouts_of(parsed), ask, watch=parsed.watch, lost=lost):
        latest = answer
        losses.over()
        if parsed.output == "json":
            sys.stdout.write(body.decode() + "\n")
            sys.stdout.flush()
        else:
            _show(parsed, answer, namespace)


def _show(parsed: argparse.Namespace, answer: TopResponse, namespace: str, *, warning: str = "") -> None:
    size = shutil.get_terminal_size((120, 40))
    screen = parsed.watch and sys.stdout.isatty()
    warnings = [warning] * bool(warning) + [f"partial: {answer.partial}"] * bool(answer.partial)
    rows, hidden = order(answer.rows, parsed.sort), 0
    if screen:
        warnings = [_in_a_line(text, size.columns) for text in warnings]
        room = max(1, size.lines - 3 - len(warnings))
        rows, hidden = rows[:room], max(0, len(rows) - room)
    # Like kubectl, do not truncate piped output.
    width = size.columns if sys.stdout.isatty() else _PIPED_COLUMNS
    lines = list(table(rows, width, namespaced=not namespace)) if rows else [Text(_none(namespace, parsed.selector))]
    lines[:0] = [Text(text, style="yellow") for text in warnings]
    if hidden:
        lines.append(Text(f"… and {hidden} more", style="bold"))
    if screen:
        sys.stdout.write(_CLEARED)
    if not sys.stdout.isatty():
        sys.stdout.write("".join(f"{line.plain}\n" for line in lines))
    else:
        console = Console(size.columns)
        for line in lines:
            console.print(line, soft_wrap=True)
    sys.stdout.flush()


def _none(namespace: str, selector: str) -> str:
    where = f"in namespace {namespace}" if namespace else "in any namespace"
    return f"no HPAs found {where}" + (f" with labels {selector}" if selector else "")


def _in_a_line(text: str, width: int) -> str:
    line = " ".join(text.splitlines())
    return line if len(line) <= width else f"{line[: width - 1]}…"
