"""`hpa-controller explain`: show the reasons for an HPA's recent scaling decisions."""

import argparse
import json
import shutil
import sys
from typing import Final
from urllib.parse import quote

import msgspec
import yaml

from controller.analysis.explain.response import DETAIL_SUMMARY, LAST_DEFAULT, LAST_MAX, ExplainResponse
from controller.cli.commands.explain.render import page
from controller.cli.flags import add_output_flag
from controller.cli.output import BAD_INPUT, Console, complain
from controller.cli.remote.client import Controller
from controller.cli.remote.flags import add_hpa, add_whereabouts, count_between, hpa_of, misnamed, whereabouts_of
from controller.cli.remote.request import Losses, Unanswered, answers, asked, finished

USAGE: Final = "[NAMESPACE/]NAME [-n NAMESPACE] [--last N] [--watch] [--output text|json|yaml] [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `explain`."""
    add_hpa(parser)
    parser.add_argument(
        "--last",
        type=count_between(1, LAST_MAX),
        default=LAST_DEFAULT,
        metavar="N",
        help=f"number of syncs to show; earlier syncs are summarized (default 1, at most {LAST_MAX})",
    )
    parser.add_argument("-w", "--watch", action="store_true", help="keep showing new syncs, following leader changes")
    add_output_flag(parser, "yaml")
    add_whereabouts(parser)


def run(parsed: argparse.Namespace) -> int:
    """Query the controller and print its explanation."""
    if problem := misnamed(parsed):
        return complain(f"explain: {problem}", BAD_INPUT)
    return finished(_explain(parsed))


async def _explain(parsed: argparse.Namespace) -> None:
    detail = f"&detail={DETAIL_SUMMARY}" if parsed.output == "text" else ""
    shown: tuple[str, str] | None = None
    losses = Losses()

    async def ask(controller: Controller) -> tuple[bytes, ExplainResponse]:
        namespace, name = hpa_of(parsed, controller.namespace)
        path = f"/explain/{quote(namespace, safe='')}/{quote(name, safe='')}"
        last = parsed.last if shown is None else 1
        body, answer = await asked(controller, f"{path}?last={last}{detail}", ExplainResponse)
        if not answer.syncs:
            raise Unanswered(f"{controller.where}: no recent sync of {namespace}/{name}")
        return body, answer

    async for body, answer in answers(whereabouts_of(parsed), ask, watch=parsed.watch, lost=losses):
        losses.over()
        latest = answer.syncs[-1].time, answer.partial
        if latest != shown:
            if shown is not None and parsed.output == "text":
                sys.stdout.write("\n")
            _show(body, answer, parsed.output, watch=parsed.watch)
            shown = latest


def _show(body: bytes, answer: ExplainResponse, output: str, *, watch: bool) -> None:
    if output == "json":
        sys.stdout.write(msgspec.json.format(body, indent=2).decode() + "\n")
    elif output == "yaml":
        # With --watch, start each document with ---.
        yaml.safe_dump(
            json.loads(body), sys.stdout, sort_keys=False, allow_unicode=True, width=1000, explicit_start=watch
        )
    else:
        width = shutil.get_terminal_size((100, 40)).columns
        console = Console(width)
        for text in page(answer, width):
            console.print(text, soft_wrap=True)
    sys.stdout.flush()
