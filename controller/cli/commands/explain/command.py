"""`hpa-controller explain`: show the reasons for an HPA's recent scaling decisions."""

import argparse
import shutil
import sys
from urllib.parse import quote

from controller.analysis.explain.response import DETAIL_SUMMARY, ExplainResponse
from controller.cli.commands.explain.render import render_explanation
from controller.cli.output import EXIT_USAGE, Console, print_error, print_object
from controller.cli.remote.client import ControllerClient
from controller.cli.remote.flags import (
    build_location,
    resolve_hpa,
    validate_hpa_arguments,
)
from controller.cli.remote.request import ResponseError, WatchErrorReporter, get_json, poll, run_request


def run(args: argparse.Namespace) -> int:
    """Query the controller and print its explanation."""
    if problem := validate_hpa_arguments(args):
        return print_error(f"explain: {problem}", EXIT_USAGE)
    return run_request(_explain(args))


async def _explain(args: argparse.Namespace) -> None:
    detail = f"&detail={DETAIL_SUMMARY}" if args.output == "text" else ""
    shown: tuple[str, str] | None = None
    errors = WatchErrorReporter()

    async def fetch(controller: ControllerClient) -> tuple[bytes, ExplainResponse]:
        namespace, name = resolve_hpa(args, controller.namespace)
        path = f"/explain/{quote(namespace, safe='')}/{quote(name, safe='')}"
        last = args.last if shown is None else 1
        body, response = await get_json(controller, f"{path}?last={last}{detail}", ExplainResponse)
        if not response.syncs:
            raise ResponseError(f"{controller.name}: no recent sync of {namespace}/{name}")
        return body, response

    async for body, response in poll(build_location(args), fetch, watch=args.watch, on_error=errors):
        errors.reset()
        latest = response.syncs[-1].time, response.partial
        if latest != shown:
            if shown is not None and args.output == "text":
                sys.stdout.write("\n")
            _show(body, response, args.output, watch=args.watch)
            shown = latest


def _show(body: bytes, response: ExplainResponse, output: str, *, watch: bool) -> None:
    if output != "text":
        print_object(body, output, stream=watch)
    else:
        width = shutil.get_terminal_size((100, 40)).columns
        console = Console(width)
        for text in render_explanation(response, width):
            console.print(text, soft_wrap=True)
    sys.stdout.flush()
