"""`hpa-controller simulate`: run an HPA manifest against a load curve in virtual time."""

import argparse
import sys
from collections.abc import Iterator, Mapping
from itertools import chain
from typing import Final

from msgspec.structs import replace
from rich.console import Console
from rich.progress import Progress

from controller.api.spec import Autoscaler, has_value_target, load_key
from controller.cli.commands.simulate.inputs import load_subject, read_model, uses_prometheus
from controller.cli.commands.simulate.options import (
    PODS_MAX,
    add_input_flags,
    build_configurations,
    duration_ns,
    parse_factor,
    parse_period,
)
from controller.cli.commands.simulate.views import (
    SimulationReport,
    Syncs,
    build_objects,
    comparison_lines,
    format_assumptions,
    format_labels,
    summary_lines,
    timeline_lines,
)
from controller.cli.output import format_object, print_lines, write_report
from controller.cli.variants import add_variant_flags
from controller.tools.errors import EXIT_OK
from controller.tools.simulation.curve import DAY_NS
from controller.tools.simulation.loop import Simulation, Step, SummaryBuilder
from controller.tools.simulation.model import START_NS, WorkloadModel
from controller.tools.simulation.saturation import Saturation
from controller.util.duration import format_duration
from controller.util.flags import Flag, count, fraction, int_between
from controller.util.text import escape_controls

USAGE = "(NAME | -f FILE) [--load CURVE | --prometheus-url URL] [FLAGS]"

_TIMELINE_MAX_NS: Final = DAY_NS // 4


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `simulate`."""
    _add_simulation_flags(parser.add_argument_group("simulation"))
    configs = parser.add_argument_group("what-if", "Each configuration is simulated separately under the same load.")
    add_variant_flags(configs, "it inherits --set")
    add_input_flags(parser)


def _add_simulation_flags(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--duration",
        type=parse_period,
        metavar="DURATION",
        help="time to simulate (default: all history, two wave periods, or until 15m after the last point)",
    )
    group.add_argument(
        "--timeline",
        action=argparse.BooleanOptionalAction,
        help="print the syncs before the summary (default: for simulations of up to 6h)",
    )
    group.add_argument(
        "--replicas",
        type=int_between(0, PODS_MAX),
        metavar="NUMBER",
        help="initial replicas (default: enough for the initial load, and at least 1)",
    )
    group.add_argument(
        "--value-metrics",
        choices=("per-pod", "fixed"),
        help="whether a metric with a Value target is the load divided by the ready pods, or the load itself "
        "(default: fixed for history from Prometheus, otherwise per-pod)",
    )
    Flag(
        "--start-up-usage",
        parse_factor,
        "0",
        "CPU and memory usage of an unready pod, as a multiple of the target",
        "NUMBER",
    ).add_to(group)
    Flag("--noise", fraction, "0", "maximum relative measurement error, such as 0.1").add_to(group)
    Flag("--seed", count, "1", "random seed for --noise").add_to(group)


def run(args: argparse.Namespace) -> int:
    """Simulate every variant and print the results."""
    subject = load_subject(args)
    configs = build_configurations(subject, args.assignments, args.variants, args.emulated_version)
    model, notes = read_model(args, subject, list(configs.values()))
    length_ns = duration_ns(args.duration, model)
    is_fixed = args.value_metrics == "fixed" if args.value_metrics else uses_prometheus(args)
    model = replace(model, noise=args.noise, start_up_usage=args.start_up_usage, has_fixed_values=is_fixed)
    notes += _describe_value_metrics(configs, model)
    heading = [f"{subject.key}: simulating {format_duration(length_ns)}", *format_assumptions(notes)]
    has_timeline = length_ns <= _TIMELINE_MAX_NS if args.timeline is None else args.timeline
    labels = list(configs)
    runner = _Runner(args, configs, model)
    syncs = runner.syncs(length_ns)
    if not has_timeline:
        _run_with_progress(syncs, length_ns)
    if args.output == "text":
        timeline = timeline_lines(syncs) if len(labels) == 1 else comparison_lines(labels, syncs)
        parts = (
            heading,
            format_labels(labels),
            timeline if has_timeline else (),
            summary_lines(runner.builders),
            _format_warnings(runner.saturation),
        )
        lines: Iterator[str] = map(escape_controls, chain(*parts))
    else:
        objects = build_objects(subject.key, labels, syncs, runner.builders, notes, runner.saturation)
        lines = (format_object(body, args.output, stream=True) for body in objects)
    for line in lines:
        print_lines(line)
    if runner.report is None:
        return EXIT_OK
    return write_report(
        args.report, runner.report.render(f"Simulation of {subject.key}", "\n".join(heading), runner.builders)
    )


def _format_warnings(saturation: Saturation) -> Iterator[str]:
    yield from (f"warning: {text}" for text in saturation.list_warnings())  # Runs after the last sync.


def _describe_value_metrics(configs: Mapping[str, Autoscaler], model: WorkloadModel) -> Iterator[str]:
    for key in sorted({load_key(item) for hpa in configs.values() for item in hpa.metrics if has_value_target(item)}):
        if model.has_fixed_values:
            yield f"{key}: this Value metric does not fall as pods are added; for a total, use an AverageValue target"
        else:
            yield f"{key}: this Value metric falls as pods are added, like a latency"
            yield f"{key}: a request rate does not, and can drive the HPA to maxReplicas; try --value-metrics fixed"


def _run_with_progress(syncs: Syncs, length_ns: int) -> None:
    """Consume the syncs, with a progress bar on a terminal and otherwise one line per simulated day."""
    console = Console(stderr=True)
    with Progress(console=console, transient=True, disable=not console.is_terminal) as progress:
        task = progress.add_task("simulating", total=length_ns)
        days = 0
        for step, *_ in syncs:
            progress.update(task, completed=step.t_ns)
            if step.t_ns // DAY_NS > days and not console.is_terminal:
                days = step.t_ns // DAY_NS
                sys.stderr.write(f"simulated {days} of {length_ns / DAY_NS:.3g} days\n")


class _Runner:
    """Runs all variants in lockstep, feeding their summaries and the report."""

    def __init__(self, args: argparse.Namespace, configs: Mapping[str, Autoscaler], model: WorkloadModel) -> None:
        self._simulations = [
            Simulation(hpa, model, model.initial_replicas(hpa) if args.replicas is None else args.replicas, args.seed)
            for hpa in configs.values()
        ]
        self.builders = [SummaryBuilder() for _ in configs]
        self.saturation = Saturation(model, next(iter(configs.values())).spec.replicas_max)
        start_ns = 0 if model.start_ns == START_NS else model.start_ns
        self.report = None if args.report is None else SimulationReport(configs, start_ns)

    def syncs(self, length_ns: int) -> Iterator[tuple[Step, ...]]:
        """Yield one tuple per sync, with a step for each variant."""
        for steps in zip(*(item.steps(length_ns) for item in self._simulations), strict=True):
            for builder, step in zip(self.builders, steps, strict=True):
                builder.add(step)
            self.saturation.add(steps[0])
            if self.report is not None:
                self.report.add(steps)
            yield steps
