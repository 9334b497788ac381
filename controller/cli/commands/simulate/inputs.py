"""Read the inputs of a simulation from flags, manifests and history."""

import argparse
import asyncio
import os
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from controller.api.spec import (
    Autoscaler,
    MetricSpec,
    is_cpu,
)
from controller.cli.commands.simulate.options import SINCE_DEFAULT_NS, Subject, select_hpa
from controller.tools.errors import UsageError
from controller.tools.manifest.load import FILE_BYTES_MAX
from controller.tools.simulation.curve import Curve, parse_amount, parse_curve, parse_history
from controller.tools.simulation.inputs import (
    ModelOptions,
    ObservedPods,
    PodResources,
    RecordedUsage,
    build_model,
    index_metrics,
)
from controller.tools.simulation.model import WorkloadModel
from controller.util.files import describe_error


def load_subject(args: argparse.Namespace) -> Subject:
    """Read the HPA from the manifest or the cluster. Raises `CommandError` or `InputError`."""
    if args.filename:
        return select_hpa(args.filename, args.hpa or "", args.namespace, recursive=args.recursive)
    if not args.hpa:
        raise UsageError("expected the name of an HPA, or -f FILE")
    from controller.cli.commands.simulate.remote import read_subject  # Imports aiohttp.

    return asyncio.run(read_subject(args))


def uses_prometheus(args: argparse.Namespace) -> bool:
    """Return whether the flags ask for history from Prometheus."""
    return bool(args.prometheus_url or args.since or args.query or args.prometheus_rules or args.prometheus_label)


def read_model(
    args: argparse.Namespace, subject: Subject, variants: Sequence[Autoscaler]
) -> tuple[WorkloadModel, list[str]]:
    """Return the model that all variants share, and its assumptions. Raises `UsageError` or `UnreachableError`."""
    baseline = variants[0]
    metrics = index_metrics(variants)
    requests, capacities = (
        {key: _parse_size(f"--{flag}", text) for key, text in _by_metric(args, flag, metrics).items()}
        for flag in ("request", "capacity")
    )
    options = ModelOptions(
        requests=requests,
        capacities=capacities,
        load_scale=args.load_scale,
        start_up_ns=args.start_up,
        sync_period_ns=args.horizontal_pod_autoscaler_sync_period,
        resolution_ns=args.metric_resolution,
        history_ns=(args.since or SINCE_DEFAULT_NS) if uses_prometheus(args) else None,
    )
    spec = subject.pod_spec or subject.manifest.pod_spec(baseline.namespace, baseline.spec.target)
    pods = ObservedPods(spec, subject.pod_spec is not None, subject.start_up_ns)
    resources = {key: PodResources(spec, metric) for key, metric in metrics.items()}
    return build_model(variants, _read_usage(args, subject, baseline, metrics, resources), pods, options)


def _by_metric(args: argparse.Namespace, flag: str, names: Collection[str]) -> dict[str, str]:
    """Split the values of a `[METRIC=]VALUE` flag."""
    found: dict[str, str] = {}
    for text in getattr(args, flag):
        named = re.fullmatch("([^@({=]*)=(.*)", text, re.DOTALL)
        name, value = named.groups() if named else (" or ".join(names), text)
        if name not in names:
            raise UsageError(f"--{flag} {text}: expected METRIC=VALUE, where METRIC is {' or '.join(names)}")
        if name in found:
            raise UsageError(f"--{flag} {text}: {name} is specified twice")
        found[name] = value
    return found


def _read_usage(
    args: argparse.Namespace,
    subject: Subject,
    baseline: Autoscaler,
    metrics: Mapping[str, MetricSpec],
    resources: Mapping[str, PodResources],
) -> RecordedUsage:
    curves = {key: (_load_curve(text), text) for key, text in _by_metric(args, "load", metrics).items()}
    missing = {key: metric for key, metric in metrics.items() if key not in curves}
    if uses_prometheus(args):
        from controller.cli.commands.simulate.remote import read_history  # Imports aiohttp.

        if not missing:
            raise UsageError("every metric has a --load; remove --since, --query and the --prometheus flags")
        args.prometheus_url = args.prometheus_url or os.environ.get("HPA_CONTROLLER_PROMETHEUS_URL", "")
        queries = _by_metric(args, "query", missing)
        from_cadvisor = (key for key, metric in missing.items() if is_cpu(metric) and key not in queries)
        containers = next((resources[key].containers for key in from_cadvisor), [])
        history = asyncio.run(read_history(args, subject, baseline, missing, queries, containers))
        return RecordedUsage(curves | history[0], *history[1:])
    if curves and missing:
        raise UsageError(f"no load for {' and '.join(missing)}; add --load {next(iter(missing))}=CURVE, which may be 0")
    return RecordedUsage(curves)


def _parse_size(flag: str, text: str) -> float:
    try:
        amount = round(parse_amount(text), 3)
    except ValueError as error:
        raise UsageError(f"{flag}: {error}") from error
    if not amount:
        raise UsageError(f"{flag}: {text!r} must be at least 1m")
    return amount


def _load_curve(text: str) -> Curve:
    try:
        if not text.startswith("@") and not text.endswith(".csv"):
            return parse_curve(text)
        with Path(text.removeprefix("@")).open("rb") as opened:
            data = opened.read(FILE_BYTES_MAX + 1)
        if len(data) <= FILE_BYTES_MAX:
            return parse_history(data.decode("utf-8-sig", "backslashreplace"))
    except (OSError, ValueError) as error:
        raise UsageError(f"--load {text}: {describe_error(error) if isinstance(error, OSError) else error}") from error
    raise UsageError(f"--load {text}: the file is larger than {FILE_BYTES_MAX // 2**20} MiB")
