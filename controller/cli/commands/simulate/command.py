"""`hpa-controller simulate`: run an HPA manifest against a load curve in virtual time."""

import argparse
import random
from collections.abc import Iterator, Sequence
from itertools import chain

from controller.analysis.lint.load import LoadError
from controller.analysis.recording.variants import NAMES, VariantError
from controller.analysis.simulation.curve import VALUE_MAX
from controller.analysis.simulation.loop import Simulation, Step
from controller.analysis.simulation.meter import WorkloadModel
from controller.analysis.simulation.summary import SummaryBuilder
from controller.api.codec.errors import escape_controls
from controller.cli.commands.simulate.options import (
    PODS_MAX,
    Configuration,
    UsageError,
    build_configurations,
    build_model,
    duration_ns,
    initial_replicas,
)
from controller.cli.commands.simulate.report import Report
from controller.cli.commands.simulate.views import (
    Syncs,
    comparison_lines,
    format_heading,
    json_lines,
    summary_lines,
    timeline_lines,
)
from controller.cli.flags import add_emulated_version_flag, add_output_flag
from controller.cli.output import EXIT_OK, EXIT_USAGE, print_error, print_lines, write_report
from controller.cli.variants import ManifestError
from controller.util.flags import (
    StoreOnce,
    add_flag,
    count,
    duration,
    file_name,
    fraction,
    non_negative_number,
    output_file,
    positive_duration,
)

USAGE = "-f FILE [--load CURVE] [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `simulate`."""
    parser.add_argument(
        "-f",
        "--filename",
        action=StoreOnce,
        type=file_name,
        required=True,
        metavar="FILE",
        help="HPA manifest, or - for standard input",
    )
    parser.add_argument("--name", default="", metavar="NAMESPACE/NAME", help="HPA to simulate, if the file has several")
    add_output_flag(parser)
    parser.add_argument("--report", type=output_file, metavar="FILE.html", help="write a self-contained HTML report")
    add_emulated_version_flag(parser)
    _add_load_flags(parser)
    _add_pod_flags(parser)
    configs = parser.add_argument_group("what-if", "Each configuration is simulated separately under the same load.")
    add_flag(configs, "--horizontal-pod-autoscaler-sync-period", positive_duration, "15s", "interval between syncs")
    configs.add_argument(
        "--set",
        action="append",
        default=[],
        dest="assignments",
        metavar="NAME=VALUE",
        help=f"override a setting, such as tolerance=0.05 (repeatable); NAME is one of {', '.join(NAMES)}",
    )
    configs.add_argument(
        "--variant",
        action="append",
        default=[],
        dest="variants",
        metavar="NAME=VALUE,…",
        help="add a configuration to compare, such as tolerance=0.2,hpa=FILE (repeatable); it inherits --set",
    )


def _add_load_flags(parser: argparse.ArgumentParser) -> None:
    load = parser.add_argument_group(
        "load",
        "Load is measured in pods: a load of 4 keeps four pods exactly at the target. CURVE is a constant (4), "
        "a wave (2~10/30m: from 2 to 10 and back every 30 minutes), linearly interpolated points "
        "(4@0s,4@5m,12@5m: 4 for five minutes, then 12), or @FILE with lines of TIME,LOAD.",
    )
    load.add_argument(
        "--load",
        action="append",
        default=[],
        dest="loads",
        metavar="[METRIC=]CURVE",
        help="load on all metrics, or on METRIC (repeatable; default: a wave from minReplicas to near maxReplicas)",
    )
    add_flag(load, "--noise", fraction, "0", "maximum relative measurement error, such as 0.1")
    add_flag(load, "--seed", count, "1", "random seed for --noise")
    load.add_argument(
        "--duration",
        type=positive_duration,
        metavar="DURATION",
        help="time to simulate (default: two wave periods, or until 15m after the last point)",
    )


def _add_pod_flags(parser: argparse.ArgumentParser) -> None:
    pods = parser.add_argument_group("pods")
    pods.add_argument(
        "--replicas",
        type=_parse_replicas,
        metavar="NUMBER",
        help="initial replicas (default: enough for the initial load, and at least 1)",
    )
    add_flag(pods, "--start-up", duration, "30s", "time until a new pod is ready")
    add_flag(
        pods,
        "--start-up-usage",
        _parse_multiple,
        "0",
        "CPU and memory usage of an unready pod, as a multiple of the target",
        "NUMBER",
    )
    pods.add_argument(
        "--capacity",
        type=_parse_capacity,
        metavar="NUMBER",
        help="maximum load per pod, as a multiple of the target; models a CPU limit (default: unlimited)",
    )
    add_flag(
        pods,
        "--metric-resolution",
        positive_duration,
        "15s",
        "interval between measurements; CPU is averaged over this interval",
    )


def _parse_multiple(text: str) -> float:
    multiple = non_negative_number(text)
    if multiple > VALUE_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is more than {VALUE_MAX:,}")
    return multiple


def _parse_capacity(text: str) -> float:
    multiple = _parse_multiple(text)
    if multiple == 0:
        raise argparse.ArgumentTypeError(f"{text!r} must be greater than 0")
    return multiple


def _parse_replicas(text: str) -> int:
    replicas = count(text)
    if replicas > PODS_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is more than {PODS_MAX:,}")
    return replicas


def run(args: argparse.Namespace) -> int:
    """Simulate every variant and print the results."""
    try:
        configs = build_configurations(args.filename, args.name, args.assignments, args.variants, args.emulated_version)
        model, loads = build_model(args, configs)
        length_ns = duration_ns(args, model)
    except (UsageError, ManifestError, LoadError, VariantError) as error:
        return print_error(str(error), EXIT_USAGE)
    period_ns = args.horizontal_pod_autoscaler_sync_period
    labels = [config.label for config in configs]
    runner = _Runner(args, configs, model)
    syncs = runner.syncs(length_ns, period_ns)
    key = configs[0].autoscaler.key
    description = format_heading(key, loads, model, length_ns, period_ns)
    for line in _format_output(args.output, description, labels, syncs, runner.builders, key):
        print_lines(line)
    if runner.report is None:
        return EXIT_OK
    return write_report(args.report, runner.report.render(f"Simulation of {key}", description, runner.builders))


def _format_output(
    output: str, description: str, labels: Sequence[str], syncs: Syncs, builders: Sequence[SummaryBuilder], key: str
) -> Iterator[str]:
    """Yield the output. The summary builders are complete only after `syncs` has been consumed."""
    if output == "json":
        yield from json_lines(key, labels, syncs, builders)
        return
    shown = timeline_lines(syncs) if len(labels) == 1 else comparison_lines(labels, syncs)
    yield from map(escape_controls, chain([description], shown))
    yield from map(escape_controls, summary_lines(builders))


class _Runner:
    """Runs all variants in lockstep, feeding their summaries and the report."""

    def __init__(self, args: argparse.Namespace, configs: Sequence[Configuration], model: WorkloadModel) -> None:
        self._simulations = [
            Simulation(
                config.autoscaler,
                model,
                initial_replicas(args.replicas, config.autoscaler, model),
                _Noise(args.seed).uniform,
            )
            for config in configs
        ]
        self.builders = [SummaryBuilder() for _ in configs]
        self.report = (
            None if args.report is None else Report([(config.label, config.autoscaler.spec) for config in configs])
        )

    def syncs(self, duration_ns: int, sync_period_ns: int) -> Iterator[tuple[Step, ...]]:
        """Yield one tuple per sync, with a step for each variant."""
        for steps in zip(*(item.steps(duration_ns, sync_period_ns) for item in self._simulations), strict=True):
            for builder, step in zip(self.builders, steps, strict=True):
                builder.add(step)
            if self.report is not None:
                self.report.add(steps)
            yield steps


class _Noise:
    """One random stream per metric, so that adding a metric does not change the noise of the others."""

    def __init__(self, seed: int) -> None:
        self._seed = seed
        self._random: dict[str, random.Random] = {}

    def uniform(self, name: str) -> float:
        """Return the metric's next number in [0, 1)."""
        if name not in self._random:
            self._random[name] = random.Random(f"{self._seed}/{name}")  # noqa: S311  # Not used for security.
        return self._random[name].random()
