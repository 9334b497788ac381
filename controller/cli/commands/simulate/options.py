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
from controller.cli.commands.replay.manifests import Manifest, check_stdin, parted
from controller.cli.commands.replay.views import VARIANTS_MAX, listed
from controller.util.duration import format_duration
from controller.util.files import describe_error

AS_GIVEN: Final = "baseline"
NAMESPACE: Final = "default"
MOMENTS_MAX: Final = 1_000_000
"""The maximum number of syncs, measurements or ticks in a simulation."""

PODS_MAX: Final = 10_000
"""The largest replica count that can be simulated."""

_GATES: Final = "use --set or --emulated-version to change feature gates"
_USUAL_SHARE: Final = 0.9
"""The peak of the default load, as a fraction of maxReplicas."""


class AskedError(ValueError):
    """The flags of `simulate` are invalid or inconsistent."""


class Way(msgspec.Struct, frozen=True):
    """A labelled configuration to simulate."""

    label: str
    autoscaler: Autoscaler


def ways_of(file: str, name: str, assignments: Sequence[str], variants: Sequence[str], version: str) -> list[Way]:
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
    asked = [[part.strip() for part in text.split(",")] for text in variants]
    check_stdin([f"hpa={file}", *chain.from_iterable(asked)])
    manifest = Manifest(file, _GATES)
    settings = override_settings(Settings(gates=resolve_gates(version)), assignments)
    key = _key(manifest, name)
    ways = [Way(_label(assignments) or AS_GIVEN, _autoscaler(key, manifest, settings))]
    for text, parts in zip(variants, asked, strict=True):
        changes, files = parted(parts)
        if len(files) > 1 or "" in files:
            raise VariantError(f"{text!r}: expected exactly one manifest, as in hpa=FILE")
        changed = override_settings(settings, changes)
        other = Manifest(files[0], _GATES) if files else manifest
        label = _label([*assignments, *parts])
        if any(way.label == label for way in ways):
            raise AskedError(f"--variant {text}: specified twice")
        ways.append(Way(label, _autoscaler(key, other, changed)))
    if len(ways) > VARIANTS_MAX:
        raise AskedError(f"too many variants: {len(ways)} including the baseline (at most {VARIANTS_MAX})")
    return ways


def plan_of(parsed: argparse.Namespace, ways: Sequence[Way]) -> tuple[WorkloadModel, str]:
    """Return the workload model and a description of its load.

    Raises:
        UsageError: A load is malformed, repeated, or names an unknown metric.
    """
    names = {load_key(metric) for way in ways for metric in way.autoscaler.metrics}
    texts: dict[str, str] = {}
    for text in parsed.loads:
        name, named, curve = text.partition("=")
        if not named or text.startswith("@"):
            name, curve = "", text
        elif not name:
            raise AskedError(f"--load {text}: expected a metric name before =")
        if name and name not in names:
            raise AskedError(f"--load {text}: the HPA has no metric {name}; found {', '.join(sorted(names))}")
        if name in texts:
            raise AskedError(f"--load {text}: the load for {name or 'all metrics'} is specified twice")
        texts[name] = curve
    if names <= texts.keys():
        if "" in texts:
            raise AskedError(f"--load {texts['']}: unused because every metric has its own load; remove it")
    elif "" not in texts:
        texts[""] = _usual(ways[0].autoscaler)
    plan = WorkloadModel(
        loads={name: _curve(name, text) for name, text in texts.items()},
        start_up_ns=parsed.start_up,
        start_up_usage=parsed.start_up_usage,
        capacity=parsed.capacity,
        resolution_ns=parsed.metric_resolution,
        noise=parsed.noise,
    )
    return plan, " and ".join(f"{name}={text}" if name else text for name, text in texts.items())


def duration_ns(parsed: argparse.Namespace, plan: WorkloadModel) -> int:
    """Return the time to simulate, or raise `UsageError` if it needs too many steps."""
    length_ns: int = plan.end_ns if parsed.duration is None else parsed.duration
    often_ns = min(parsed.horizontal_pod_autoscaler_sync_period, plan.resolution_ns, TICK_NS)
    if length_ns > often_ns * MOMENTS_MAX:
        most = format_duration(often_ns * MOMENTS_MAX)
        raise AskedError(f"{format_duration(length_ns)} is too long to simulate; use a --duration of at most {most}")
    return length_ns


def replicas_at_first(asked: int | None, autoscaler: Autoscaler, plan: WorkloadModel) -> int:
    """Return `requested`, or else the count that the initial load needs within the HPA's bounds."""
    if asked is not None:
        return asked
    # Starting at zero without a ScaledToZero condition would pause autoscaling.
    return min(max(math.ceil(plan.demand(0)), autoscaler.replicas_min, 1), autoscaler.spec.replicas_max)


def _label(parts: Sequence[str]) -> str:
    """Join the assignments, keeping the last value of each name."""
    held = {part.partition("=")[0]: part for part in parts}
    # File names may not be valid Unicode.
    return ", ".join(held.values()).encode("utf-8", "backslashreplace").decode()


def _key(manifest: Manifest, name: str) -> str:
    """Return the `namespace/name` of the HPA to simulate."""
    names = manifest.names
    if not name and len(names) > 1:
        raise AskedError(
            f"there are several HorizontalPodAutoscalers; choose one with --name: {listed(set(names), '')}"
        )
    if name and names and not {name, name.partition("/")[2]} & {*names}:
        raise AskedError(f"--name: no HorizontalPodAutoscaler named {name}; found {listed(set(names), name)}")
    meant = name or "".join(names)
    return meant if "/" in meant else f"{NAMESPACE}/{meant}"


def _autoscaler(key: str, manifest: Manifest, settings: Settings) -> Autoscaler:
    namespace, _, name = key.partition("/")
    try:
        spec = parse_spec(manifest.spec(key, settings.gates))
    except DecodeError as error:
        raise AskedError(f"{key}: {error}") from error
    if spec.replicas_max > PODS_MAX:
        raise AskedError(f"{key}: spec.maxReplicas: {spec.replicas_max} exceeds the simulation limit of {PODS_MAX:,}")
    return Autoscaler(namespace, name, spec, settings, generation=int(settings.gates.generation))


def _usual(autoscaler: Autoscaler) -> str:
    """Return a wave that covers most of the HPA's replica range."""
    least = max(autoscaler.replicas_min, 1)
    return f"{least}~{max(float(least), _USUAL_SHARE * autoscaler.spec.replicas_max):g}/30m"


def _curve(name: str, text: str) -> Curve:
    try:
        return parse_history(_read(Path(text[1:]))) if text.startswith("@") else parse_curve(text)
    except ValueError as error:
        raise AskedError(f"--load {f'{name}={text}' if name else text}: {error}") from error


def _read(path: Path) -> str:
    try:
        with path.open("rb") as opened:
            text = opened.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise ValueError(describe_error(error)) from error
    if len(text) > FILE_BYTES_MAX:
        raise ValueError(f"the file is larger than {FILE_BYTES_MAX // 2**20} MiB")
    return text.decode("utf-8-sig", "backslashreplace")
