"""`hpa-controller create`: create an HPA from the name of a Prometheus metric, or from a query."""

import argparse
import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final

import msgspec

from controller.api import quantity
from controller.cli.connection_flags import build_location
from controller.cli.flags import add_output_flag, strip_resource_type
from controller.cli.hints import qualify_commands
from controller.cli.output import get_width, print_error, print_lines, wrap_line
from controller.cli.prometheus_flags import add_workload_flags, open_workload, print_note, read_server_settings
from controller.tools.errors import EXIT_FAILED, EXIT_OK, CommandError, UsageError
from controller.util.flags import int_between
from controller.util.text import escape_controls

if TYPE_CHECKING:
    from controller.tools.client.prometheus import ClusterAccess
    from controller.tools.resolver.definition import Definition
    from controller.tools.resolver.model import Workload
    from controller.tools.resolver.resolver import Resolver

USAGE: Final = "TYPE/NAME (--metric SELECTOR | --query PROMQL) --target VALUE --max COUNT [FLAGS]"
_LABEL_WIDTH: Final = 10


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `create`. Those that `kubectl autoscale` also has mean the same."""
    source = parser.add_mutually_exclusive_group(required=True)
    count = int_between(1, 2**31 - 1)
    source.add_argument(
        "--metric", metavar="SELECTOR", help="series name, with matchers if needed, to derive a query from"
    )
    source.add_argument("--query", metavar="PROMQL", help="query to use as written")
    parser.add_argument(
        "--target",
        required=True,
        type=_parse_amount,
        metavar="VALUE",
        help="value per pod, and per second for a counter",
    )
    parser.add_argument("--max", required=True, type=count, metavar="COUNT", help="upper limit for the replicas")
    parser.add_argument(
        "--min", default=1, type=count, metavar="COUNT", help="lower limit for the replicas (default 1)"
    )
    parser.add_argument("--cpu", type=_parse_cpu, metavar="TARGET", help="also scale on CPU, such as 70%% or 500m")
    parser.add_argument(
        "--name", type=strip_resource_type, metavar="NAME", help="name of the HPA (default: the workload's name)"
    )
    parser.add_argument(
        "--dry-run",
        nargs="?",
        const="client",
        default="none",
        choices=("none", "client", "server"),
        metavar="MODE",
        help="check everything but create nothing; server also lets the API server validate the HPA",
    )
    parser.add_argument("-y", "--yes", action="store_true", help="create the HPA even if it will remove pods")
    add_output_flag(parser)
    add_workload_flags(parser)


def _parse_amount(text: str) -> str:
    try:
        if quantity.milli(text) > 0:
            return str(quantity.parse(text))
    except ValueError:
        pass
    raise argparse.ArgumentTypeError(f"expected a positive quantity, such as 50, 0.5 or 2k, got {text!r}")


def _parse_cpu(text: str) -> dict[str, Any]:
    target: dict[str, Any]
    if text.endswith("%"):
        target = {"type": "Utilization", "averageUtilization": int_between(1, 2**31 - 1)(text[:-1])}
    else:  # Like `kubectl autoscale`, read a bare number as millicores.
        target = {"type": "AverageValue", "averageValue": _parse_amount(f"{text}m" if text.isdigit() else text)}
    return {"type": "Resource", "resource": {"name": "cpu", "target": target}}


async def run(args: argparse.Namespace) -> int:  # noqa: PLR0915
    """Resolve the metric, run it, and create the HPA. Exit with 1 if it would not scale correctly."""
    from controller.api.codec.watched import decode_watched_autoscaler
    from controller.kube.list_watch import Collection, list_objects
    from controller.tools.resolver.create import choose_name
    from controller.tools.resolver.model import UnresolvedError
    from controller.tools.resolver.workload import open_resolver

    if args.min > args.max:
        raise UsageError(f"--min {args.min} is greater than --max {args.max}")
    server = read_server_settings(args)
    others = [args.cpu] if args.cpu else []
    async with open_workload(args, may_write=True) as (cluster, workload):
        target = workload.target
        name = args.name or workload.target.name
        bodies = list_objects(cluster.client, Collection("horizontalpodautoscalers", workload.namespace))
        hpas = [decode_watched_autoscaler(body)[0] async for body in bodies]
        current = [hpa for hpa in hpas if (hpa.spec.target.kind, hpa.spec.target.name) == (target.kind, target.name)]
        if current and (args.dry_run == "none" or any(hpa.name != name for hpa in current)):
            raise CommandError(
                f"HPA {current[0].key} already scales {target.kind} {target.name}, and two HPAs would stop each other; "
                f"to replace it, add `--name {current[0].name} --dry-run -o yaml` and apply the output"
            )
        try:
            async with open_resolver(cluster, server, print_note) as resolver:
                definition = await _define(resolver, workload, args)
                definition = choose_name(definition, name, [hpa for hpa in hpas if hpa not in current], cluster.sources)
                trial = await resolver.run(workload, definition, args.target, others)
        except UnresolvedError as error:
            print_error(str(error), EXIT_FAILED)
            sys.stderr.write("Try:\n" if error.choices else "")
            sys.stderr.writelines(f"  {escape_controls(choice)}\n" for choice in error.choices)
            return EXIT_FAILED
        desired = min(max(trial.proposed, args.min), args.max)
        manifest = _build_manifest(workload, definition, args)
        limit = f" (the metric asks for {trial.proposed})" if desired != trial.proposed else ""
        kind = "Pods" if definition.is_per_pod else "External"
        _report(args, "Evidence", definition.evidence)
        _report(args, "Query", [definition.query], is_wrapped=False)
        _report(args, "Metric", [f"{definition.name} ({kind})"])
        _report(args, "Value", [f"{trial.describe_value()}; the target is {args.target}"])
        _report(args, "Replicas", [f"{trial.replicas} now, {desired} with this HPA{limit}"])
        _report(args, "Warning", [*definition.warnings, *(f"no scale-down while: {text}" for text in trial.errors)])
        if definition.is_average and 0 < max(trial.values.values()) <= 1 < quantity.milli(args.target) / 1000:
            _report(args, "Warning", [f"if this metric is a fraction, it can never reach the target {args.target}"])
        obstacle = await _find_obstacle(cluster, workload, definition, args)
        if not obstacle and args.dry_run == "none" and desired < trial.replicas:
            _confirm(f"this HPA will scale {target.name} down from {trial.replicas} to {desired}", args)
        if not obstacle and args.dry_run != "client" and not current:
            await _create(cluster, manifest, is_dry_run=args.dry_run == "server")
    if not obstacle or args.dry_run != "none":
        _print_result(manifest, args, is_possible=not obstacle)
    return print_error(qualify_commands(obstacle, args), EXIT_FAILED) if obstacle else EXIT_OK


async def _define(resolver: "Resolver", workload: "Workload", args: argparse.Namespace) -> "Definition":
    from controller.metrics.prometheus.promql.literals import PromqlError
    from controller.metrics.prometheus.promql.selectors import NAME, parse_series_selector
    from controller.tools.resolver.model import Selector
    from controller.tools.resolver.written import define_query

    try:
        if args.query is not None:
            return await define_query(resolver, workload, args.query.strip())
        matchers = parse_series_selector(args.metric)
    except PromqlError as error:
        hint = "" if args.query is not None else "; pass an expression with --query"
        raise UsageError(f"{'--query' if hint == '' else '--metric'}: {error}{hint}") from error
    if not (names := [item.value for item in matchers if item[:2] == (NAME, "=")]):
        raise UsageError(f"--metric {args.metric!r} has no series name; `kubectl hpa metrics` lists the names")
    return await resolver.resolve(workload, Selector(names[0], tuple(item for item in matchers if item.label != NAME)))


def _build_manifest(workload: "Workload", definition: "Definition", args: argparse.Namespace) -> dict[str, Any]:
    target = workload.target
    annotations = definition.build_annotations()
    metadata = {"name": args.name or target.name, "namespace": workload.namespace}
    return {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": metadata | ({"annotations": annotations} if annotations else {}),
        "spec": {
            "scaleTargetRef": {"apiVersion": target.api_version, "kind": target.kind, "name": target.name},
            "minReplicas": args.min,
            "maxReplicas": args.max,
            "metrics": [definition.build_metric(args.target), *([args.cpu] if args.cpu else [])],
        },
    }


def _report(args: argparse.Namespace, label: str, texts: Iterable[str], *, is_wrapped: bool = True) -> None:
    """Print a labelled block. Standard output is left to the manifest if one was asked for."""
    indent = " " * _LABEL_WIDTH
    stream = sys.stdout if args.output == "text" else sys.stderr
    lines = [
        line
        for text in map(escape_controls, texts)
        for line in (wrap_line(text, get_width(), indent) if is_wrapped else [indent + text])
    ]
    for index, line in enumerate(lines):
        stream.write(f"{label + ':':<{_LABEL_WIDTH}}{line[_LABEL_WIDTH:]}\n" if index == 0 else f"{line}\n")
    stream.flush()


async def _find_obstacle(
    cluster: "ClusterAccess", workload: "Workload", definition: "Definition", args: argparse.Namespace
) -> str:
    """Return why the active controller could not read the metric, or "". Print the rule if it lacks one."""
    from controller.tools.resolver import create

    sources = cluster.sources
    if definition.rule is not None and not create.is_rule_installed(definition, sources):
        instruction, snippet = create.format_rule_steps(definition, sources, sources.rules if sources else "")
        _report(args, "Rule", [f"{definition.rule_reason}, so {instruction}:"])
        (sys.stdout if args.output == "text" else sys.stderr).writelines(
            f"    {escape_controls(line)}\n" for line in snippet.splitlines()
        )
        _report(args, "Access", [definition.describe_readers()])
        if sources is not None or not cluster.is_forbidden:
            return "not created: the controller needs the rule above; install it, and run this command again"
        return "not created: you may not see whether the rule is installed; then add `--dry-run -o yaml` and apply that"
    if sources is None and cluster.is_forbidden:
        _report(args, "Warning", ["you may not read the installation, so check the result with `kubectl describe hpa`"])
        return ""
    if sources is None:
        return f"not created: only hpa-controller reads the query; install it with prometheus.url ({cluster.problem})"
    is_other_active = await create.is_other_controller_active(cluster, build_location(args), workload.namespace)
    if obstacle := create.find_obstacle(definition, sources, is_other_active=bool(is_other_active)):
        return f"not created: {obstacle}"
    if is_other_active is None and create.find_obstacle(definition, sources, is_other_active=True):
        _report(args, "Warning", ["if the built-in HPA controller still runs, it needs metricsApi.enabled=true"])
    return ""


def _confirm(question: str, args: argparse.Namespace) -> None:
    if args.yes:
        return
    if sys.stdin.isatty():
        sys.stderr.write(f"{question[0].upper()}{question[1:]}. Create it? [y/N] ")
        sys.stderr.flush()
        if sys.stdin.readline().strip().lower() in ("y", "yes"):
            return
    raise CommandError(f"not created: {question}; raise --min, lower --target, or confirm with --yes")


async def _create(cluster: "ClusterAccess", manifest: dict[str, Any], *, is_dry_run: bool) -> None:
    from controller.kube.errors import ClientError, Conflict
    from controller.kube.flowcontrol import RequestClass

    options = {"field_manager": "kubectl-hpa"} | ({"dry_run": "All"} if is_dry_run else {})
    namespace = manifest["metadata"]["namespace"]
    body = msgspec.json.encode(manifest)
    try:
        await cluster.client.call(
            lambda api: api.autoscaling_v2.create_namespaced_horizontal_pod_autoscaler(namespace, body, **options),
            RequestClass.STATUS,
        )
    except (ClientError, Conflict) as error:
        raise CommandError(f"not created: {error}") from error


def _print_result(manifest: dict[str, Any], args: argparse.Namespace, *, is_possible: bool) -> None:
    from controller.cli.output import print_object
    from controller.tools.resolver.definition import dump_yaml

    if args.output == "yaml":
        print_lines(dump_yaml(manifest))
    elif args.output == "json":
        print_object(manifest, "json")
    elif is_possible:
        suffix = {"none": "", "client": " (dry run)", "server": " (server dry run)"}[args.dry_run]
        print_lines(f"horizontalpodautoscaler.autoscaling/{manifest['metadata']['name']} created{suffix}")
