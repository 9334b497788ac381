"""`hpa-controller doctor`: check a cluster's HPAs for problems and suggest fixes."""

import argparse
import asyncio
import sys
from typing import Final

import msgspec

from controller.analysis.doctor.checks import run_checks
from controller.analysis.doctor.findings import Finding
from controller.analysis.doctor.snapshot import ClusterSnapshot
from controller.analysis.explain.formatting import plural
from controller.analysis.explain.top import PATH, TopResponse
from controller.api.codec.errors import printable
from controller.cli.commands.doctor.reader import SnapshotReader
from controller.cli.flags import add_output_flag
from controller.cli.output import EXIT_FAILED, EXIT_OK, EXIT_UNREACHABLE, EXIT_USAGE, print_error, print_lines
from controller.cli.remote.client import connect_cluster, connect_controller, find_leader
from controller.cli.remote.flags import add_connection_flags, build_location
from controller.cli.remote.location import ControllerLocation, UnreachableError
from controller.cli.remote.request import ResponseError, get_json
from controller.kube.errors import ConfigurationError
from controller.util.clock import SystemClock

USAGE: Final = "[-n NAMESPACE | -A] [--output text|json] [FLAGS]"
_TEXT_MAX: Final = 1000


class Report(msgspec.Struct, frozen=True):
    """The output of `doctor -o json`. `missing` lists the checks that had to be skipped."""

    hpas: int
    findings: tuple[Finding, ...]
    missing: tuple[str, ...]


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `doctor`."""
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument("-n", "--namespace", default="", metavar="NAME", help="check only this namespace")
    scope.add_argument("-A", "--all-namespaces", action="store_true", help="check all namespaces (the default)")
    add_output_flag(parser)
    add_connection_flags(parser)


def run(args: argparse.Namespace) -> int:
    """Print the findings. Return 1 if there are problems; warnings alone return 0."""
    try:
        snapshot = asyncio.run(_read_snapshot(args.namespace, build_location(args)))
    except ConfigurationError as error:
        hint = "; doctor needs a kubeconfig even with --introspection-address"
        return print_error(f"{error}{hint if args.introspection_address else ''}", EXIT_USAGE)
    except UnreachableError as error:
        return print_error(str(error), EXIT_UNREACHABLE)
    findings = run_checks(snapshot, SystemClock().now().wall_ns)
    report = Report(len(snapshot.hpas), findings, snapshot.missing)
    if args.output == "json":
        sys.stdout.write(msgspec.json.format(msgspec.json.encode(report), indent=2).decode() + "\n")
    else:
        print_lines(*format_report(report))
    return EXIT_FAILED if any(finding.severity == "problem" for finding in findings) else EXIT_OK


def format_report(report: Report) -> list[str]:
    """Return one line per finding and per skipped check, followed by a summary."""
    output = [
        f"{item.about}: {'problem' if item.severity == 'problem' else 'warning'}: {item.code}: "
        f"{item.text}; {item.remedy}"
        for item in report.findings
    ]
    output += [f"partial: {text}" for text in report.missing]
    problems = sum(item.severity == "problem" for item in report.findings)
    warnings = len(report.findings) - problems
    output.append(
        f"{report.hpas} {plural('HPA', report.hpas)} checked: {problems} {plural('problem', problems)}, "
        f"{warnings} {plural('warning', warnings)}" + (" (some checks were skipped)" if report.missing else "")
    )
    return [printable(line, _TEXT_MAX) for line in output]


async def _read_snapshot(namespace: str, location: ControllerLocation) -> ClusterSnapshot:
    in_cluster = msgspec.structs.replace(location, address="")
    async with connect_cluster(in_cluster) as (connection, client):
        rows, missing = None, []
        try:
            if location.address:
                async with connect_controller(location) as controller:
                    _, rows = await get_json(controller, PATH, TopResponse)
            else:
                _, rows = await get_json(await find_leader(connection, client, location), PATH, TopResponse)
        except (UnreachableError, ResponseError) as error:
            missing.append(f"skipped the checks for foreign writers, feature gates and stale metrics: {error}")
        if rows is not None and rows.partial:
            # A standby replica may have outdated state.
            missing.append(f"skipped the checks of the controller's state: {rows.partial}")
            rows = None
        return await SnapshotReader(client, namespace).read(rows, missing)
