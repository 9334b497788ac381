"""`hpa-controller top`: list HPAs as of the controller's last sync."""

import argparse
import shutil
import sys
from typing import Final
from urllib.parse import urlencode

from rich.text import Text

from controller.analysis.explain.top import PATH, TopResponse
from controller.api import selectors
from controller.cli.commands.top.table import SORTS, render_table, sort_rows
from controller.cli.flags import add_output_flag
from controller.cli.output import EXIT_OK, Console, print_error
from controller.cli.remote.client import ControllerClient
from controller.cli.remote.flags import add_connection_flags, build_location
from controller.cli.remote.request import WatchErrorReporter, get_json, poll, run_request

USAGE: Final = "[-n NAMESPACE | -A] [-l SELECTOR] [--sort COLUMN] [--watch] [FLAGS]"
_PIPED_COLUMNS: Final = 1000
_CLEAR_SCREEN: Final = "\x1b[H\x1b[2J"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `top`."""
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument(
        "-n",
        "--namespace",
        default="",
        metavar="NAME",
        help="namespace to list (default: from the kubeconfig)",
    )
    scope.add_argument("-A", "--all-namespaces", action="store_true", help="list HPAs in all namespaces")
    parser.add_argument(
        "-l", "--selector", type=_parse_selector, default="", metavar="SELECTOR", help="label selector, such as app=web"
    )
    parser.add_argument(
        "--sort",
        choices=SORTS,
        default="name",
        help="sort key (default name): ratio is value/target, change is the size of the rescale, "
        "scaled is the last scale time, and data is the sample age",
    )
    parser.add_argument("-w", "--watch", action="store_true", help="refresh the list continuously")
    add_output_flag(parser)
    add_connection_flags(parser)


def _parse_selector(text: str) -> str:
    try:
        selectors.parse(text)
    except selectors.SelectorError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    return text


def run(args: argparse.Namespace) -> int:
    """Query the controller and print the table."""
    return run_request(_top(args))


async def _top(args: argparse.Namespace) -> None:
    namespace, latest, errors = "", TopResponse(()), WatchErrorReporter()
    is_full_screen = args.watch and args.output == "text" and sys.stdout.isatty()

    async def fetch(controller: ControllerClient) -> tuple[bytes, TopResponse]:
        nonlocal namespace
        namespace = "" if args.all_namespaces else args.namespace or controller.namespace
        query = {"namespace": namespace, "labelSelector": args.selector}
        encoded = urlencode({name: value for name, value in query.items() if value})
        return await get_json(controller, f"{PATH}?{encoded}" if encoded else PATH, TopResponse)

    def on_error(reason: str) -> None:
        if is_full_screen:
            _show(args, latest, namespace, warning=f"stale data; retrying: {reason}")
        else:
            errors(reason)

    async for body, response in poll(build_location(args), fetch, watch=args.watch, on_error=on_error):
        if response.notes != latest.notes:
            for note in response.notes:
                print_error(f"note: {note}", EXIT_OK)
        latest = response
        errors.reset()
        if args.output == "json":
            sys.stdout.write(body.decode() + "\n")
            sys.stdout.flush()
        else:
            _show(args, response, namespace)


def _show(args: argparse.Namespace, response: TopResponse, namespace: str, *, warning: str = "") -> None:
    size = shutil.get_terminal_size((120, 40))
    is_full_screen = args.watch and sys.stdout.isatty()
    warnings = [warning] * bool(warning) + [f"partial: {response.partial}"] * bool(response.partial)
    rows, hidden = sort_rows(response.rows, args.sort), 0
    if is_full_screen:
        warnings = [_truncate(text, size.columns) for text in (*warnings, *response.notes[:1])]
        room = max(1, size.lines - 3 - len(warnings))
        rows, hidden = rows[:room], max(0, len(rows) - room)
    # Like kubectl, do not truncate piped output.
    width = size.columns if sys.stdout.isatty() else _PIPED_COLUMNS
    lines = (
        list(render_table(rows, width, namespaced=not namespace))
        if rows
        else [Text(_describe_empty(namespace, args.selector))]
    )
    lines[:0] = [Text(text, style="yellow") for text in warnings]
    if hidden:
        lines.append(Text(f"… and {hidden} more", style="bold"))
    if is_full_screen:
        sys.stdout.write(_CLEAR_SCREEN)
    if not sys.stdout.isatty():
        sys.stdout.write("".join(f"{line.plain}\n" for line in lines))
    else:
        console = Console(size.columns)
        for line in lines:
            console.print(line, soft_wrap=True)
    sys.stdout.flush()


def _describe_empty(namespace: str, selector: str) -> str:
    where = f"in namespace {namespace}" if namespace else "in any namespace"
    return f"no HPAs found {where}" + (f" with labels {selector}" if selector else "")


def _truncate(text: str, width: int) -> str:
    line = " ".join(text.splitlines())
    return line if len(line) <= width else f"{line[: width - 1]}…"
