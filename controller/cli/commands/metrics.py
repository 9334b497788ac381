"""`hpa-controller metrics`: list what a workload could scale on."""

import argparse
import re
from typing import Final

from controller.cli.flags import add_no_headers_flag, add_output_flag
from controller.cli.output import format_table, print_lines, print_object
from controller.cli.prometheus_flags import add_workload_flags, open_workload, print_note, read_server_settings
from controller.tools.errors import EXIT_OK, CommandError, UsageError
from controller.tools.shell import kubectl, mention
from controller.util.text import escape_controls

USAGE: Final = "TYPE/NAME [--match TEXT] [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `metrics`."""
    parser.add_argument("--match", default="", metavar="TEXT", help="list any series whose name contains this text")
    add_output_flag(parser, wide="with the queries")
    add_no_headers_flag(parser)
    add_workload_flags(parser)


async def run(args: argparse.Namespace) -> int:
    """Print each series with its current value per pod."""
    from controller.tools.formatting import format_amount
    from controller.tools.resolver.candidates import RESOLVED_MAX, describe_candidates, find_names
    from controller.tools.resolver.workload import open_resolver

    if not re.fullmatch(r"[\w:.]*", args.match):
        raise UsageError(f"invalid --match {args.match!r}: expected a part of a series name, such as requests")
    server = read_server_settings(args)
    subject = "/".join(args.workload)
    async with open_workload(args) as (cluster, workload), open_resolver(cluster, server, print_note) as resolver:
        names = await find_names(resolver, workload, args.match)
        candidates = await describe_candidates(resolver, workload, names[:RESOLVED_MAX])
    if not names:
        problem = f"no series name contains {args.match}" if args.match else f"no series mentions {subject} or its pods"
        raise CommandError(f"{problem}; check that Prometheus scrapes the pods, or search with --match")
    if args.output != "text":
        print_object({"metrics": candidates}, args.output)
    else:
        rows = [] if args.no_headers else [["METRIC", "TYPE", "PER POD", "NOTE", *["QUERY"] * args.wide]]
        for item in candidates:
            value = (
                "<none>" if item.per_pod is None else format_amount(round(item.per_pod * 1000)) + "/s" * item.is_rate
            )
            notes = "; ".join(["needs a rule"] * item.needs_rule + [re.split("[;,]", note)[0] for note in item.notes])
            rows.append([item.series, item.type or "<none>", value, notes, *[item.query] * args.wide])
        print_lines(*map(escape_controls, format_table(rows)))
        flags = ("--metric", "METRIC", "--target", "VALUE", "--max", "COUNT")
        command = kubectl("hpa", "create", subject, "-n", workload.namespace, *flags)
        print_note(f"to scale on one, run {mention(command)}")
    if len(names) > RESOLVED_MAX:
        print_note(f"{len(names) - RESOLVED_MAX} more series are not shown; narrow the list with --match")
    elif not args.match and args.output == "text":
        print_note("if a series is missing, search for a part of its name with --match")
    return EXIT_OK
