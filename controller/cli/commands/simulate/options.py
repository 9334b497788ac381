"""The flags of `simulate`, the HPA that they select, and its variants."""

import argparse
import re
import sys
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from controller.api.codec.autoscalers import parse_spec
from controller.api.codec.errors import DecodeError
from controller.api.gates import resolve_gates
from controller.api.spec import Autoscaler, Settings
from controller.cli.connection_flags import add_connection_flags, add_hpa_arguments
from controller.cli.flags import add_emulated_version_flag, add_output_flag
from controller.cli.variants import HpaManifest, format_similar_names, parse_variants
from controller.manager.source_flags import SERVER_FLAGS
from controller.tools.errors import UsageError
from controller.tools.manifest.load import load
from controller.tools.simulation.curve import DAY_NS, Samples
from controller.tools.simulation.loop import TICK_NS
from controller.tools.simulation.model import WorkloadModel
from controller.tools.variants import Variant, override_settings
from controller.util.duration import format_duration, parse_long_duration
from controller.util.flags import Flag, add_all, duration, file_name, number, output_file, positive_duration

DAYS_MAX: Final = 90
SINCE_DEFAULT_NS: Final = 7 * DAY_NS
_FACTOR_MAX: Final = 1e12
BASELINE: Final = "baseline"
NAMESPACE: Final = "default"
STEPS_MAX: Final = 2_000_000
"""The maximum number of syncs or ticks in a simulation."""

PODS_MAX: Final = 10_000
"""The largest replica count that can be simulated."""

_GATES: Final = "use --set or --emulated-version to change feature gates"


class Subject(msgspec.Struct, frozen=True):
    """The HPA `key` in a manifest, and what its cluster adds.

    Attributes:
        assignments: The controller settings that the cluster implies.
        pod_spec: The spec of the newest ready pod, which includes injected containers. None if no pod was read.
        start_up_ns: The median time that the ready pods took to become ready, or None.
    """

    key: str
    manifest: HpaManifest
    assignments: tuple[str, ...] = ()
    pod_spec: dict[str, Any] | None = None
    start_up_ns: int | None = None


def build_configurations(
    subject: Subject, assignments: Sequence[str], variants: Sequence[Sequence[str]], version: str
) -> dict[str, Autoscaler]:
    """Build the baseline, followed by one configuration per `--variant`, and return them by label.

    Args:
        subject: The HPA.
        assignments: The `--set` values, which apply to all configurations.
        variants: The `NAME=VALUE` overrides of each variant. `hpa=FILE` replaces the manifest.
        version: The Kubernetes version that determines the default feature gates.

    Raises:
        UsageError, VariantError, LoadError: A flag is invalid or ambiguous, or a manifest cannot be used.
    """
    requests = parse_variants(
        [[*assignments, *parts] for parts in ([], *variants)], _GATES, other_file=subject.manifest.file
    )
    settings = override_settings(Settings(gates=resolve_gates(version)), subject.assignments)
    configs: dict[str, Autoscaler] = {}
    for request in requests:
        label = request.variant.label or BASELINE
        if label in configs:
            raise UsageError(f"--variant {label}: specified twice")
        configs[label] = _build_autoscaler(subject.key, request.manifest or subject.manifest, settings, request.variant)
    return configs


def duration_ns(requested_ns: int | None, model: WorkloadModel) -> int:
    """Return the time to simulate, or raise `UsageError` if it needs too many steps."""
    length_ns = requested_ns or model.end_ns
    is_sampled = any(isinstance(demand.curve, Samples) for demand in model.loads.values())
    step_ns = model.sync_period_ns if is_sampled else min(model.sync_period_ns, TICK_NS)
    if length_ns > step_ns * STEPS_MAX:
        maximum = format_duration(step_ns * STEPS_MAX)
        raise UsageError(
            f"{format_duration(length_ns)} is too long to simulate; use a load or --duration of at most {maximum}"
        )
    return length_ns


def select_hpa(files: Sequence[str], name: str, namespace: str, *, recursive: bool) -> Subject:
    """Find an HPA in a manifest. `name` is `[NAMESPACE/]NAME`, and may be empty if there is only one HPA."""
    file = ", ".join(files)
    manifest = HpaManifest(file, _GATES, loaded=load(files, sys.stdin.buffer, recursive=recursive))
    prefix, _, name = name.rpartition("/")
    namespace = prefix or namespace
    keys = [item if "/" in item else f"{namespace or NAMESPACE}/{item}" for item in manifest.names or [name]]
    found = {key for key in keys if namespace in ("", key.partition("/")[0]) and name in ("", key.partition("/")[2])}
    if len(found) != 1:
        problem = "several HPAs" if found else f"no HPA that matches {'/'.join(filter(None, (namespace, name)))}"
        raise UsageError(f"{file} has {problem}; specify one of: {format_similar_names(set(manifest.names), name)}")
    return Subject(found.pop(), manifest)


def _build_autoscaler(key: str, manifest: HpaManifest, settings: Settings, variant: Variant) -> Autoscaler:
    settings = variant.get_settings(settings)
    try:
        spec = variant.get_spec(
            key, parse_spec(manifest.spec(key, settings.gates)), manifest.extensions(key), settings.gates
        )
    except DecodeError as error:
        raise UsageError(f"{key}: {error}") from error
    if spec.replicas_max > PODS_MAX:
        raise UsageError(f"{key}: spec.maxReplicas: {spec.replicas_max} exceeds the simulation limit of {PODS_MAX:,}")
    namespace, _, name = key.partition("/")
    return Autoscaler(namespace, name, spec, settings, generation=int(settings.gates.generation))


def add_input_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that select an HPA and describe its load and its pods."""
    add_hpa_arguments(parser, nargs="?", help="the HPA in the cluster, such as hpa/web; with -f, the HPA in the file")
    parser.add_argument(
        "-f",
        "--filename",
        action="append",
        type=file_name,
        metavar="FILE",
        help="file or directory with the HPA and its workload, or - for standard input (repeatable)",
    )
    parser.add_argument("-R", "--recursive", action="store_true", help="include subdirectories")
    add_output_flag(parser)
    parser.add_argument("--report", type=output_file, metavar="FILE.html", help="write a self-contained HTML report")
    add_emulated_version_flag(parser)
    load = parser.add_argument_group(
        "load",
        "Load is the total over all pods in the metric's unit, such as cores or requests per second. CURVE is @FILE "
        "with lines of TIME,LOAD, a constant (4), a wave (2~10/30m), or interpolated points (4@0s,4@5m,12@5m). "
        "METRIC= is needed if the HPA has several metrics.",
    )
    pods = parser.add_argument_group("pods")
    for group, name, value, text in (
        (load, "--load", "CURVE", "load on a metric"),
        (
            load,
            "--query",
            "PROMQL",
            "query for a metric's total load (default: from cAdvisor, an annotation or a rule)",
        ),
        (pods, "--request", "QUANTITY", "resource request of one pod (default: from the running pods)"),
        (pods, "--capacity", "QUANTITY", "most that one pod can serve and report (default: from the limits)"),
    ):
        group.add_argument(name, action="append", default=[], metavar=f"[METRIC=]{value}", help=text)
    load.add_argument(
        "--since", type=parse_period, metavar="DURATION", help="history to read from Prometheus (default 7d)"
    )
    Flag("--load-scale", parse_factor, "1", "multiply the load by this factor", "NUMBER").add_to(load)
    Flag(
        "--start-up",
        duration,
        None,
        "time until a new pod is ready (default: from the running pods, or 30s)",
        "DURATION",
    ).add_to(pods)
    Flag(
        "--metric-resolution", positive_duration, "15s", "interval between measurements; CPU is averaged over it"
    ).add_to(pods)
    Flag("--horizontal-pod-autoscaler-sync-period", positive_duration, "15s", "interval between syncs").add_to(pods)
    prometheus = parser.add_argument_group("Prometheus")
    add_all(prometheus, SERVER_FLAGS.values())
    prometheus.add_argument(
        "--prometheus-rules",
        type=file_name,
        metavar="FILE",
        help="prometheus-adapter rules for custom and external metrics (default: the installed controller's rules)",
    )
    prometheus.add_argument(
        "--prometheus-label",
        action="append",
        default=[],
        type=_parse_label,
        metavar="NAME=VALUE",
        help="label to add to every selector, such as cluster=prod for a central Prometheus (repeatable)",
    )
    add_connection_flags(parser, allow_address=False)


def _parse_label(text: str) -> tuple[str, str]:
    if (found := re.fullmatch(r'([a-zA-Z_][a-zA-Z0-9_]*)=(?!~)("?)(.*)\2', text)) is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=VALUE, such as cluster=prod")
    return found[1], found[3]


def parse_period(text: str) -> int:
    """Parse a Go duration, or days or weeks as in PromQL, into nanoseconds."""
    try:
        period_ns = parse_long_duration(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    if not 0 < period_ns <= DAYS_MAX * DAY_NS:
        raise argparse.ArgumentTypeError(f"{text!r} must be more than 0 and at most {DAYS_MAX}d")
    return period_ns


def parse_factor(text: str) -> float:
    """Parse a non-negative multiplier."""
    if not 0 <= (factor := number(text)) <= _FACTOR_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 0 to {_FACTOR_MAX:g}")
    return factor
