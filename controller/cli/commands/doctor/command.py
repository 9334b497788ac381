"""`hpa-controller doctor`: check a cluster's HPAs for problems and suggest fixes."""

import argparse
import asyncio
import sys
from typing import Final

import msgspec

from controller.analysis.doctor.checks import run_checks
from controller.analysis.doctor.findings import Finding, plural
from controller.analysis.doctor.snapshot import ClusterSnapshot
from controller.analysis.explain.top import PATH, TopResponse
from controller.api.codec.errors import printable
from controller.cli.commands.doctor.facts import Reader
from controller.cli.flags import add_output_flag
from controller.cli.output import BAD_INPUT, DONE, NO, UNREACHED, complain, say
from controller.cli.remote.client import connected, holder, reached
from controller.cli.remote.flags import add_whereabouts, whereabouts_of
from controller.cli.remote.location import ControllerLocation, NotReached
from controller.cli.remote.request import Unanswered, asked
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
    which = parser.add_mutually_exclusive_group()
    which.add_argument("-n", "--namespace", default="", metavar="NAME", help="check only this namespace")
    which.add_argument("-A", "--all-namespaces", action="store_true", help="check all namespaces (the default)")
    add_output_flag(parser)
    add_whereabouts(parser)


def run(parsed: argparse.Namespace) -> int:
    """Print the findings. Return 1 if there are problems; warnings alone return 0."""
    try:
        facts = asyncio.run(_facts(parsed.namespace, whereabouts_of(parsed)))
    except ConfigurationError as error:
        too = "; doctor needs a kubeconfig even with --introspection-address"
        return complain(f"{error}{too if parsed.introspection_address else ''}", BAD_INPUT)
    except NotReached as error:
        return complain(str(error), UNREACHED)
    findings = run_checks(facts, SystemClock().now().wall_ns)
    report = Report(len(facts.hpas), findings, facts.missing)
    if parsed.output == "json":
        sys.stdout.write(msgspec.json.format(msgspec.json.encode(report), indent=2).decode() + "\n")
    else:
        say(*lines(report))
    return NO if any(finding.severity == "problem" for finding in findings) else DONE


def lines(report: Report) -> list[str]:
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


async def _facts(namespace: str, whereabouts: ControllerLocation) -> ClusterSnapshot:
    in_cluster = msgspec.structs.replace(whereabouts, address="")
    async with connected(in_cluster) as (connection, client):
        rows, missing = None, []
        try:
            if whereabouts.address:
                async with reached(whereabouts) as controller:
                    _, rows = await asked(controller, PATH, TopResponse)
            else:
                _, rows = await asked(await holder(connection, client, whereabouts), PATH, TopResponse)
        except (NotReached, Unanswered) as error:
            missing.append(f"skipped the checks for foreign writers, feature gates and stale metrics: {error}")
        if rows is not None and rows.partial:
            # A standby replica may have outdated state.
            missing.append(f"skipped the checks of the controller's state: {rows.partial}")
            rows = None
        return await Reader(client, namespace).facts(rows, missing)
