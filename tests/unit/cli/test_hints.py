"""Suggested commands keep the user's connection flags."""

import argparse
import ast
import re
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

import controller
from controller.api.metrics_apis import METRICS_APIS, MetricsApi
from controller.cli.hints import FIXED_COMMANDS, qualify_commands, use_flags
from controller.cli.main import COMMANDS, build_parser
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.finding import Finding, ReportedFinding
from controller.tools.diagnosis.remedies import ALL_PERMISSIONS, Permissions
from controller.tools.shell import Command, format_commands, kubectl

ASK_ADMINISTRATOR = "ask a cluster administrator: "
ARGS = build_parser("doctor").parse_args(["--context=prod"])


def quote(command: Command, args: argparse.Namespace = ARGS) -> str:
    with use_flags(args):
        return format_commands(command)


@pytest.mark.parametrize("is_json", [False, True])
def test_commands_of_the_controller_are_quoted_again(*, is_json: bool) -> None:
    commands = (kubectl("get", "a"), kubectl("get", "`kubectl top pods`"))
    finding = ReportedFinding.from_finding(Finding(Code.FROZEN, "", "run `kubectl top pods`", snippet=commands))
    value = msgspec.to_builtins(finding) if is_json else finding
    qualified = msgspec.convert(qualify_commands(qualify_commands(value, ARGS), ARGS), ReportedFinding)
    assert qualified.remedy == "run `kubectl top pods --context=prod`"
    assert qualified.snippet == "kubectl get a --context=prod\nkubectl get '`kubectl top pods`' --context=prod"


@pytest.mark.parametrize("form", [lambda item: item, ReportedFinding.from_finding], ids=["finding", "reported"])
@pytest.mark.parametrize("is_json", [False, True])
@pytest.mark.parametrize(
    ("finding", "request_"),
    [
        (Finding(Code.PAUSED, "", "resume", about="own/web"), ""),
        (Finding(Code.PAUSED, "", "resume", about="other/web"), "ask someone who may edit namespace other: "),
        (Finding(Code.PAUSED, "", "", about="other/web"), ""),
        (Finding(Code.FROZEN, "", "unfreeze", about="own/web"), ASK_ADMINISTRATOR),
        (Finding(Code.METRIC_FAILING, "", "see `kubectl get apiservices`", about="own/web"), ASK_ADMINISTRATOR),
        (Finding(Code.NO_PODS, "", "raise it", snippet=(kubectl("patch", "resourcequota/a"),)), ASK_ADMINISTRATOR),
    ],
)
def test_fix_that_the_user_cannot_apply_is_a_request(
    finding: Finding, request_: str, form: Callable[[Finding], object], *, is_json: bool
) -> None:
    report = {"findings": [msgspec.to_builtins(form(finding)) if is_json else form(finding)]}
    developer = Permissions(is_administrator=False, read_only=frozenset({"other"}))
    for permissions, expected in ((developer, request_), (ALL_PERMISSIONS, "")):
        [reworded] = msgspec.to_builtins(qualify_commands(report, argparse.Namespace(), permissions))["findings"]
        assert reworded["remedy"] == expected + finding.remedy


def test_text_of_tenants_and_yaml_are_unchanged() -> None:
    snippet = "hpa-controller.io/queries: |\n  a: '`kubectl top pods`'"
    finding = Finding(Code.FROZEN, "it says `kubectl delete namespace shop`", "kubectl skips it", snippet=snippet)
    assert qualify_commands(finding, ARGS) == finding


def test_only_own_commands_get_the_lease_flags() -> None:
    identity = "--as=ann --as-group=a --as-group=b"
    lease = "--lease-namespace=system --lease-name=second"
    args = build_parser("doctor").parse_args(f"{identity} {lease}".split())
    assert quote(kubectl("get", "hpa"), args) == f"kubectl get hpa {identity}"
    assert quote(kubectl("hpa", "modes"), args) == f"kubectl hpa modes {identity} {lease}"


@pytest.mark.parametrize("command", sorted(COMMANDS.keys() - {"run", "version", "completion"}))
def test_flags_are_added_only_to_commands_that_accept_them(command: str) -> None:
    accepts = any("--lease-namespace" in action.option_strings for action in build_parser(command)._actions)
    assert ("--context" in quote(kubectl("hpa", command))) == accepts


@pytest.mark.parametrize("api", METRICS_APIS, ids=lambda api: api.family)
def test_path_of_each_metrics_api_is_a_fixed_command(api: MetricsApi) -> None:
    assert kubectl("get", "--raw", f"/apis/{api.versions[-1]}") in FIXED_COMMANDS


def test_commands_in_the_text_of_findings_are_fixed_commands() -> None:
    """Quote any other command with `tools.shell`, or add it to `FIXED_COMMANDS` if no part of it varies."""
    sources = (ast.parse(path.read_text()) for path in Path(controller.__file__).parent.glob("tools/diagnosis/*.py"))
    strings = [
        node.value
        for tree in sources
        for node in ast.walk(tree)
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    ]
    found = {command for text in strings for command in re.findall("(?:^|`)(kubectl [a-z][^`]*)", text)}
    fixed = {" ".join(command.arguments) for command in FIXED_COMMANDS}
    assert found - fixed == {"kubectl get --raw /apis/{version}"}
