"""`kubectl hpa doctor`: check a cluster's HPAs for problems and suggest fixes."""

import argparse
import math
from collections import defaultdict
from collections.abc import Sequence
from itertools import chain
from typing import Final

from msgspec.structs import replace

from controller.util.exit_codes import EXIT_FAILED, EXIT_OK
from controller.util.text import format_names, plural
from kubectl_hpa.cli.connection_flags import add_builtin_flags, add_connection_flags, add_hpa_arguments, build_location
from kubectl_hpa.cli.evidence import format_details
from kubectl_hpa.cli.flags import add_output_flag
from kubectl_hpa.cli.output import get_width, print_lines, print_object, wrap_block
from kubectl_hpa.cli.prometheus_flags import add_prometheus_flags, read_server_settings
from kubectl_hpa.diagnosis.details import ROWS_MAX
from kubectl_hpa.diagnosis.finding import ReportedFinding
from kubectl_hpa.diagnosis.verdict import MISSING_INPUTS
from kubectl_hpa.report.model import DoctorReport
from kubectl_hpa.text.errors import UsageError
from kubectl_hpa.text.localtime import get_system_zone_name, use_zone

USAGE: Final = "[[NAMESPACE/]NAME] [-n NAMESPACE | -A] [-o FORMAT] [FLAGS]"
CHECKS_SCALED_OBJECTS: Final = True
"""The name may also be that of a ScaledObject without an HPA."""

_SCREEN_LINES: Final = 40


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `doctor`."""
    add_hpa_arguments(parser, nargs="?", help="check only this HPA, such as web, shop/web or deployment/web")
    parser.add_argument("-A", "--all-namespaces", action="store_true", help="check all namespaces")
    parser.add_argument("-v", "--verbose", action="store_true", help="show all evidence, for every HPA")
    add_output_flag(parser)
    add_prometheus_flags(parser)
    add_connection_flags(parser)
    add_builtin_flags(parser)


async def run(args: argparse.Namespace) -> int:
    """Print the findings. Return 1 if there are problems; warnings alone return 0."""
    from kubectl_hpa.collect.collect import Effort, SnapshotScope
    from kubectl_hpa.collect.session import open_session
    from kubectl_hpa.report.checkup import check_up

    namespace, name = args.hpa or ("", "")
    if args.all_namespaces and (name or args.namespace):
        raise UsageError("-A cannot be combined with an HPA's name or with --namespace")

    async with open_session(build_location(args), read_server_settings(args)) as session:
        if not args.all_namespaces:
            namespace = namespace or args.namespace or session.namespace
        scope = SnapshotScope(namespace, name, Effort.CHECKUP, has_evidence=bool(name) or args.verbose)
        with use_zone(get_system_zone_name()):
            report = await check_up(session, scope)

    if args.output != "text":
        print_object(report, args.output)
    elif not report.hpas and not report.findings:
        hint = "" if args.all_namespaces else "; to check another namespace, use -n"
        missing = (f"not checked: {text}" for text in report.missing)
        print_lines(*wrap_block([*missing, f"no HPA found{hint}"], get_width()))
    else:
        print_lines(*format_report(report, get_width(), verbose=args.verbose))
    return EXIT_FAILED if any(finding.severity == "problem" for finding in report.findings) else EXIT_OK


def format_report(report: DoctorReport, width: int, *, verbose: bool = False) -> list[str]:
    """Return each headline with its problems and evidence, the warnings and the verdicts, for `width` columns."""
    if verbose:
        return _format_sections(report, width, None)
    has_one_metric = sum(len(details.metrics) for details in report.evidence) == 1
    for rows_max in range(ROWS_MAX, 2, -1):
        lines = _format_sections(report, width, rows_max)
        if not has_one_metric or sum(math.ceil(len(line) / width) or 1 for line in lines) <= _SCREEN_LINES:
            break
    return lines


def _format_sections(report: DoctorReport, width: int, rows_max: int | None) -> list[str]:
    """Format a report with `rows_max` series for each metric, or with None, in full."""
    verbose = rows_max is None
    groups = [[item] for item in report.findings] if verbose else _group_repeats(report.findings)
    # Each problem follows the headline of the first HPA that it affects.
    shown = {details.hpa for details in report.evidence}
    problems = defaultdict(list)
    for group in groups:
        if group[0].severity == "problem":
            affected = shown.intersection(group[0].hpas)
            problems[min(affected, default=group[0].about)].append(group)
    warnings = [group for group in groups if group[0].severity != "problem"]

    lines = []
    for details in sorted(report.evidence, key=lambda details: (details.hpa not in problems, details.hpa)):
        lines.append(f"{details.hpa}: {details.why}")
        for group in problems.pop(details.hpa, ()):
            lines += _format_finding(group, details.why)
        lines += format_details(details, report.findings, width, rows_max)
    if lines and lines[-1]:
        lines.append("")
    for group in chain(*problems.values(), warnings):
        lines += _format_finding(group)
    return wrap_block([*lines, *_format_verdicts(report, verbose=verbose), _format_summary(report)], width)


def _format_verdicts(report: DoctorReport, *, verbose: bool) -> list[str]:
    """Say what was checked, and what was not."""
    lines = []
    if report.prometheus:
        lines.append(f"the Prometheus in use is {report.prometheus}")
    lines += (f"not checked: {text}" for text in report.missing)
    explained: set[str] = set()
    for gap in report.unchecked:
        # One missing input usually hides several things, so the first reason is enough.
        if (keys := set(gap.hpas) - explained) and gap.reason not in (MISSING_INPUTS, *report.missing):
            lines.append(f"not checked: {format_names(keys)}: {gap.reason}")
        explained |= set() if verbose or report.hpas == 1 else keys
    if verbose:
        lines += (f"note: {text}" for text in report.notes)
    if verbose and report.kubernetes_version:
        lines.append(f"note: checked with the rules of Kubernetes {report.kubernetes_version}")
    if report.healthy:
        lines.append(f"no problem found: {format_names(report.healthy)}")
        lines.append("  this covers the present state, but not whether a metric and its target suit the workload")
    if warned := set(report.warned) - {details.hpa for details in report.evidence if details.events}:
        lines.append(f"  Warning events in the last hour (-v shows them): {format_names(warned)}")
    return lines


def _format_summary(report: DoctorReport) -> str:
    problems = sum(item.severity == "problem" for item in report.findings)
    warnings = len(report.findings) - problems
    unchecked = {key for gap in report.unchecked for key in gap.hpas}
    summary = f"{problems} {plural('problem', problems)}, {warnings} {plural('warning', warnings)}"
    summary += f"; {len(unchecked)} not checked completely" if unchecked else ""
    return f"{report.hpas} {plural('HPA', report.hpas)}: {summary}"


def _group_repeats(findings: Sequence[ReportedFinding]) -> list[list[ReportedFinding]]:
    """Group the warnings of one kind. Problems need their own evidence, so only identical ones are grouped."""
    groups: defaultdict[object, list[ReportedFinding]] = defaultdict(list)
    for item in findings:
        groups[replace(item, about="") if item.severity == "problem" else item.code].append(item)
    return list(groups.values())


def _format_finding(group: Sequence[ReportedFinding], headline: str = "") -> list[str]:
    """Format the first finding of a group, without a text that the headline above it already has."""
    item, *repeats = group
    severity = "problem" if item.severity == "problem" else "warning"
    details = item.format_fix()
    if item.text not in headline:
        details.insert(0, f"possible cause: {item.text}" if item.is_inferred else item.text)
    if repeats:
        subjects = ", ".join(dict.fromkeys(other.about for other in repeats))
        details.append(f"{len(repeats)} more like this (-v shows each): {subjects}")
    return [f"{item.about}: {severity}: {item.code}", *(f"  {line}" for line in details), ""]
