"""`hpa-controller top`: list HPAs as of the controller's last sync."""

import argparse
import shutil
import sys
from itertools import accumulate
from typing import Final
from urllib.parse import urlencode

import msgspec
from msgspec.structs import replace
from rich.text import Text

from controller.analysis.explain.top import PATH, TopResponse
from controller.cli.commands.top.table import render_table, sort_rows
from controller.cli.output import EXIT_OK, EXIT_USAGE, Console, print_error, print_object
from controller.cli.remote.client import ControllerClient
from controller.cli.remote.flags import (
    build_location,
    resolve_hpa,
    validate_hpa_arguments,
)
from controller.cli.remote.request import ResponseError, WatchErrorReporter, get_json, poll, run_request

_PIPED_COLUMNS: Final = 1000
_CLEAR_SCREEN: Final = "\x1b[H\x1b[2J"


def run(args: argparse.Namespace) -> int:
    """Query the controller and print the table."""
    if problem := validate_hpa_arguments(args):
        return print_error(f"top: {problem}", EXIT_USAGE)
    return run_request(_top(args))


async def _top(args: argparse.Namespace) -> None:
    namespace, latest, errors = "", TopResponse(()), WatchErrorReporter()
    is_full_screen = args.watch and args.output == "text" and sys.stdout.isatty()

    async def fetch(controller: ControllerClient) -> tuple[bytes, TopResponse]:
        nonlocal namespace
        namespace, name = (
            resolve_hpa(args, controller.namespace) if args.hpa else (args.namespace or controller.namespace, "")
        )
        namespace = "" if args.all_namespaces else namespace
        query = {"namespace": namespace, "labelSelector": args.selector}
        encoded = urlencode({name: value for name, value in query.items() if value})
        body, response = await get_json(controller, f"{PATH}?{encoded}" if encoded else PATH, TopResponse)
        rows = sort_rows([row for row in response.rows if name in ("", row.name)], args.sort_by)
        if name and not rows and not response.partial:
            raise ResponseError(f"HPA {name} not found {_describe_scope(namespace, args.selector)}")
        return body, replace(response, rows=tuple(rows))

    def on_error(reason: str) -> None:
        if is_full_screen:
            _show(args, latest, namespace, warning=f"stale data; retrying: {reason}")
        else:
            errors(reason)

    async for _, response in poll(build_location(args), fetch, watch=args.watch, on_error=on_error):
        if response.notes != latest.notes:
            for note in response.notes:
                print_error(f"note: {note}", EXIT_OK)
        latest = response
        errors.reset()
        if args.output != "text":
            document = msgspec.to_builtins(response)
            del document["gates"]  # Internal settings that only `doctor` needs.
            print_object(document, args.output, stream=args.watch)
        else:
            _show(args, response, namespace)


def _show(args: argparse.Namespace, response: TopResponse, namespace: str, *, warning: str = "") -> None:
    size = shutil.get_terminal_size((120, 40))
    is_full_screen = args.watch and sys.stdout.isatty()
    warnings = [warning] * bool(warning) + [f"partial: {response.partial}"] * bool(response.partial)
    # Like kubectl, do not truncate piped or wide output.
    width = size.columns if is_full_screen or (sys.stdout.isatty() and not args.wide) else _PIPED_COLUMNS
    rows = response.rows[: size.lines] if is_full_screen else response.rows
    header, *entries = render_table(rows, width, namespaced=not namespace, wide=args.wide)
    if not rows:
        warnings.append(f"no HPAs found {_describe_scope(namespace, args.selector)}")
    lines = [header] if rows and not args.no_headers else []
    if is_full_screen:
        lines[:0] = [Text(_truncate(text, width), style="yellow") for text in (*warnings, *response.notes[:1])]
        heights = accumulate(entry.plain.count("\n") + 1 for entry in entries)
        entries = entries[: max(1, sum(height <= size.lines - 2 - len(lines) for height in heights))]
    else:
        for text in warnings:
            print_error(text, EXIT_OK)
    lines += entries
    if hidden := len(response.rows) - len(entries):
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


def _describe_scope(namespace: str, selector: str) -> str:
    where = f"in namespace {namespace}" if namespace else "in any namespace"
    return where + (f" with labels {selector}" if selector else "")


def _truncate(text: str, width: int) -> str:
    line = " ".join(text.splitlines())
    return line if len(line) <= width else f"{line[: width - 1]}…"
