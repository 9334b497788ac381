"""Turn the flags of `simulate` into variants, a workload model and a duration."""

import argparse
import math
from collections.abc import Sequence
from itertools import chain
from pathlib import Path
from typing import Final

import msgspec

from controller.analysis.lint.load import FILE_BYTES_MAX
from controller.analysis.recording.variants import VariantError, override_settings
from controller.analysis.simulation.curve import Curve, parse_curve, parse_history
from controller.analysis.simulation.loop import TICK_NS
from controller.analysis.simulation.meter import WorkloadModel, load_key
from controller.api.codec.autoscalers import parse_spec
from controller.api.codec.errors import DecodeError
from controller.api.gates import resolve_gates
from controller.api.spec import Autoscaler, Settings
from controller.cli.variants import VARIANTS_MAX, Manifest, check_stdin, format_similar_names, split_variant
from controller.util.duration import format_duration
from controller.util.files import describe_error

BASELINE: Final = "baseline"
NAMESPACE: Final = "default"
STEPS_MAX: Final = 1_000_000
"""The maximum number of syncs, measurements or ticks in a simulation."""

PODS_MAX: Final = 10_000
"""The largest replica count that can be simulated."""

_GATES: Final = "use --set or --emulated-version to change feature gates"
_DEFAULT_PEAK: Final = 0.9
"""The peak of the default load, as a fraction of maxReplicas."""


class UsageError(ValueError):
    """The flags of `simulate` are invalid or inconsistent."""


class Configuration(msgspec.Struct, frozen=True):
    """A labelled configuration to simulate."""

    label: str
    autoscaler: Autoscaler


def build_configurations(
    file: str, name: str, assignments: Sequence[str], variants: Sequence[str], version: str
) -> list[Configuration]:
    """Build the baseline, followed by one configuration per `--variant`.

    Args:
        file: The HPA manifest.
        name: The HPA to use, or "" if the manifest has only one.
        assignments: The `--set` values, which apply to all configurations.
        variants: Comma-separated `NAME=VALUE` overrides. `hpa=FILE` replaces the manifest.
        version: The Kubernetes version that determines the default feature gates.

    Raises:
        UsageError, VariantError: A flag is invalid or ambiguous.
        ManifestError, LoadError: A manifest cannot be used.
    """
    requested = [[part.strip() for part in text.split(",")] for text in variants]
    check_stdin([f"hpa={file}", *chain.from_iterable(requested)])
    manifest = Manifest(file, _GATES)
    settings = override_settings(Settings(gates=resolve_gates(version)), assignments)
    key = _select_hpa(manifest, name)
    configs = [Configuration(_build_label(assignments) or BASELINE, _build_autoscaler(key, manifest, settings))]
    for text, parts in zip(variants, requested, strict=True):
        changes, files = split_variant(parts)
        if len(files) > 1 or "" in files:
            raise VariantError(f"{text!r}: expected exactly one manifest, as in hpa=FILE")
        changed = override_settings(settings, changes)
        other = Manifest(files[0], _GATES) if files else manifest
        label = _build_label([*assignments, *parts])
        if any(config.label == label for config in configs):
            raise UsageError(f"--variant {text}: specified twice")
        configs.append(Configuration(label, _build_autoscaler(key, other, changed)))
    if len(configs) > VARIANTS_MAX:
        raise UsageError(f"too many variants: {len(configs)} including the baseline (at most {VARIANTS_MAX})")
    return configs


def build_model(args: argparse.Namespace, configs: Sequence[Configuration]) -> tuple[WorkloadModel, str]:
    """Return the workload model and a description of its load.

    Raises:
        UsageError: A load is malformed, repeated, or names an unknown metric.
    """
    names = {load_key(metric) for config in configs for metric in config.autoscaler.metrics}
    texts: dict[str, str] = {}
    for text in args.loads:
        name, separator, curve = text.partition("=")
        if not separator or text.startswith("@"):
            name, curve = "", text
        elif not name:
            raise UsageError(f"--load {text}: expected a metric name before =")
        if name and name not in names:
            raise UsageError(f"--load {text}: the HPA has no metric {name}; found {', '.join(sorted(names))}")
        if name in texts:
            raise UsageError(f"--load {text}: the load for {name or 'all metrics'} is specified twice")
        texts[name] = curve
    if names <= texts.keys():
        if "" in texts:
            raise UsageError(f"--load {texts['']}: unused because every metric has its own load; remove it")
    elif "" not in texts:
        texts[""] = _default_load(configs[0].autoscaler)
    model = WorkloadModel(
        loads={name: _load_curve(name, text) for name, text in texts.items()},
        start_up_ns=args.start_up,
        start_up_usage=args.start_up_usage,
        capacity=args.capacity,
        resolution_ns=args.metric_resolution,
        noise=args.noise,
    )
    return model, " and ".join(f"{name}={text}" if name else text for name, text in texts.items())


def duration_ns(args: argparse.Namespace, model: WorkloadModel) -> int:
    """Return the time to simulate, or raise `UsageError` if it needs too many steps."""
    length_ns: int = model.end_ns if args.duration is None else args.duration
    step_ns = min(args.horizontal_pod_autoscaler_sync_period, model.resolution_ns, TICK_NS)
    if length_ns > step_ns * STEPS_MAX:
        maximum = format_duration(step_ns * STEPS_MAX)
        raise UsageError(f"{format_duration(length_ns)} is too long to simulate; use a --duration of at most {maximum}")
    return length_ns


def initial_replicas(requested: int | None, autoscaler: Autoscaler, model: WorkloadModel) -> int:
    """Return `requested`, or else the count that the initial load needs within the HPA's bounds."""
    if requested is not None:
        return requested
    # Starting at zero without a ScaledToZero condition would pause autoscaling.
    return min(max(math.ceil(model.demand(0)), autoscaler.replicas_min, 1), autoscaler.spec.replicas_max)


def _build_label(parts: Sequence[str]) -> str:
    """Join the assignments, keeping the last value of each name."""
    by_name = {part.partition("=")[0]: part for part in parts}
    # File names may not be valid Unicode.
    return ", ".join(by_name.values()).encode("utf-8", "backslashreplace").decode()


def _select_hpa(manifest: Manifest, name: str) -> str:
    """Return the `namespace/name` of the HPA to simulate."""
    names = manifest.names
    if not name and len(names) > 1:
        raise UsageError(
            f"the manifest has several HPAs; choose one with --name: {format_similar_names(set(names), '')}"
        )
    if name and names and not {name, name.partition("/")[2]} & {*names}:
        raise UsageError(
            f"--name: no HorizontalPodAutoscaler named {name}; found {format_similar_names(set(names), name)}"
        )
    selected = name or "".join(names)
    return selected if "/" in selected else f"{NAMESPACE}/{selected}"


def _build_autoscaler(key: str, manifest: Manifest, settings: Settings) -> Autoscaler:
    namespace, _, name = key.partition("/")
    try:
        spec = parse_spec(manifest.spec(key, settings.gates))
    except DecodeError as error:
        raise UsageError(f"{key}: {error}") from error
    if spec.replicas_max > PODS_MAX:
        raise UsageError(f"{key}: spec.maxReplicas: {spec.replicas_max} exceeds the simulation limit of {PODS_MAX:,}")
    return Autoscaler(namespace, name, spec, settings, generation=int(settings.gates.generation))


def _default_load(autoscaler: Autoscaler) -> str:
    """Return a wave that covers most of the HPA's replica range."""
    minimum = max(autoscaler.replicas_min, 1)
    return f"{minimum}~{max(float(minimum), _DEFAULT_PEAK * autoscaler.spec.replicas_max):g}/30m"


def _load_curve(name: str, text: str) -> Curve:
    try:
        return parse_history(_read(Path(text[1:]))) if text.startswith("@") else parse_curve(text)
    except ValueError as error:
        raise UsageError(f"--load {f'{name}={text}' if name else text}: {error}") from error


def _read(path: Path) -> str:
    try:
        with path.open("rb") as opened:
            text = opened.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise ValueError(describe_error(error)) from error
    if len(text) > FILE_BYTES_MAX:
        raise ValueError(f"the file is larger than {FILE_BYTES_MAX // 2**20} MiB")
    return text.decode("utf-8-sig", "backslashreplace")
