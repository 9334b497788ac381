"""`hpa-controller tune`: recommend HPA settings by back-testing them on past load. It never changes the cluster."""

import argparse
import asyncio
import os
import shlex
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING

from msgspec.structs import replace

from controller.analysis.diagnosis.tools import find_origin
from controller.analysis.recording.variants import override_settings
from controller.cli.commands.simulate.inputs import build_model, load_subject, uses_prometheus
from controller.cli.commands.simulate.options import PODS_MAX, add_shared_flags, build_configurations, duration_ns
from controller.cli.errors import CommandError, UsageError
from controller.cli.hints import qualify_command, qualify_commands
from controller.cli.output import (
    EXIT_FAILED,
    EXIT_OK,
    format_table,
    print_error,
    print_lines,
    print_object,
    write_report,
)
from controller.cli.remote.flags import add_selection_flags
from controller.kube.errors import ConfigurationError
from controller.util.errors import InputError
from controller.util.flags import Flag, int_between
from controller.util.text import escape_controls

if TYPE_CHECKING:
    from controller.cli.commands.simulate.recommendation import TuningReport

USAGE = "(NAME | -f FILE | -A | -l SELECTOR) (--prometheus-url URL | --load @FILE) [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `tune`."""
    parser.add_argument(
        "--objective",
        choices=("service", "cost"),
        default="service",
        help="service: less unserved load at the same cost (the default); cost: lower cost at the same service",
    )
    parser.add_argument(
        "--set",
        action="append",
        default=[],
        dest="assignments",
        metavar="NAME=VALUE",
        help="a setting of the cluster's HPA controller, such as HPAConfigurableTolerance=false (repeatable)",
    )
    Flag(
        "--min-replicas",
        int_between(1, PODS_MAX),
        None,
        "allow lowering minReplicas to this value (default: never lower it)",
        "NUMBER",
    ).add_to(parser)
    add_selection_flags(parser)
    add_shared_flags(parser, since="14d")


def run(args: argparse.Namespace) -> int:
    """Print a patch, or the reason to keep the current settings. Both return 0."""
    if not args.load:
        args.prometheus_url = args.prometheus_url or os.environ.get("HPA_CONTROLLER_PROMETHEUS_URL", "")
        if not uses_prometheus(args):
            raise UsageError("tune needs history: use --prometheus-url URL or --load @FILE")
    if args.all_namespaces or args.selector:
        return _tune_all(args)
    report = _tune(args, lambda stage: sys.stderr.write(f"{stage}...\n"))
    if args.output == "text":
        print_lines(*map(escape_controls, report.format_lines()))
    else:
        print_object(report.to_object(), args.output)
    return EXIT_OK if args.report is None else write_report(args.report, report.render())


def _tune(args: argparse.Namespace, on_stage: Callable[[str], object]) -> "TuningReport":
    from controller.analysis.simulation.tuning import Goal, tune
    from controller.cli.commands.simulate.recommendation import TuningReport

    subject = load_subject(args)
    [baseline] = build_configurations(subject, [], [], args.emulated_version).values()
    current = replace(baseline, settings=override_settings(baseline.settings, args.assignments))
    model, notes = build_model(args, subject, [current.without_extensions()])
    if current != current.without_extensions():
        notes.append("hpa-controller.io extensions are ignored, as they are by the built-in controller")
    if not all(demand.is_capacity_known for demand in model.loads.values()):
        notes.append("a target is never raised on a guessed capacity")
    current = current.without_extensions()
    tuning = tune(current, model, duration_ns(None, model), Goal(args.objective, args.min_replicas), on_stage)
    spec = subject.manifest.spec(subject.key, baseline.settings.gates)
    origin = find_origin(subject.manifest.metadata(subject.key))
    name, namespace = map(shlex.quote, (current.name, current.namespace))
    command = qualify_command(f"kubectl patch hpa {name} -n {namespace} --type merge --patch-file patch.yaml", args)
    return TuningReport(current, spec, origin, tuning, args.objective, notes, command)


def _tune_all(args: argparse.Namespace) -> int:
    """Tune the selected HPAs and rank them by gain. Return 1 if the inputs of any HPA could not be read."""
    from rich.console import Console
    from rich.progress import track

    from controller.analysis.simulation.tuning import TuningError
    from controller.cli.commands.simulate.recommendation import SUMMARY_HEADERS
    from controller.cli.remote.lookup import list_hpas

    for name in ("hpa", "filename", "load", "query", "request", "report"):
        if getattr(args, name):
            raise UsageError(f"{'NAME' if name == 'hpa' else f'--{name}'} is for one HPA; remove it, or -A and -l")
    hpas = asyncio.run(list_hpas(args, all_namespaces=args.all_namespaces, selector=args.selector))
    keys, console = [hpa.key for hpa in hpas], Console(stderr=True)
    if not keys:
        return print_error("no HPAs found", EXIT_OK)
    reports, problems, code = {}, {}, EXIT_OK
    progress = track(keys, "tuning", console=console, transient=True, disable=not console.is_terminal)
    for number, key in enumerate(progress, 1):
        if not console.is_terminal:
            sys.stderr.write(f"tuning {key} ({number} of {len(keys)})\n")
        try:
            reports[key] = _tune(argparse.Namespace(**vars(args) | {"hpa": key}), lambda _: None)
        except TuningError as error:
            problems[key] = f"skipped: {error}"
        except (InputError, CommandError, ConfigurationError) as error:
            problems[key], code = qualify_commands(f"failed: {error}", args), EXIT_FAILED
    ranked = sorted(reports.items(), key=lambda item: -item[1].gain)
    if args.output == "text":
        rows = [(key, *report.format_row()) for key, report in ranked]
        rows += ((key, *"-" * (len(SUMMARY_HEADERS) - 2), problem) for key, problem in problems.items())
        print_lines(*map(escape_controls, format_table([SUMMARY_HEADERS, *rows])))
        if any(report.gain for report in reports.values()):
            print_lines("", "To see a patch and its assumptions, run tune with the HPA's name.")
    else:
        errors = [{"hpa": key, "error": problem} for key, problem in problems.items()]
        print_object({"items": [*(report.to_object() for _, report in ranked), *errors]}, args.output)
    return code
