"""MkDocs hook that replaces `<!-- generated: NAME -->` with content from the code, so that it cannot go stale."""

import contextlib
import io
import os
import re
from unittest.mock import patch

import yaml

from controller.cli.main import COMMANDS, main
from tests.repo.chart.values_reference import render_reference
from tests.support.chart import CHART


def on_page_markdown(markdown: str, **_: object) -> str:
    """Expand the markers in a page. An unknown name raises KeyError, which fails the build."""
    generators = {"cli": render_cli, "chart-values": render_reference, "permissions": render_permissions}
    return re.sub(r"<!-- generated: (\S+) -->", lambda marker: generators[marker[1]](), markdown)


def render_cli() -> str:
    """Return one section per command, with its `--help` output."""
    sections = []
    for command in COMMANDS:
        with (
            patch.dict(os.environ, COLUMNS="96", NO_COLOR="1"),
            contextlib.redirect_stdout(io.StringIO()) as output,
            contextlib.suppress(SystemExit),
        ):
            main([command, "--help"])
        sections.append(f"## {command}\n\n```text\n{output.getvalue()}```\n")
    return "\n".join(sections)


def render_permissions() -> str:
    """Return the chart's RBAC rules as a table."""
    rows = ["| API group | Resources | Verbs | Purpose | Chart value |", "| --- | --- | --- | --- | --- |"]
    for rules in yaml.safe_load((CHART / "files" / "permissions.yaml").read_text()).values():
        for rule in rules:
            columns = [
                ", ".join(f"`{name}`" if name else "core" for name in rule[key])
                for key in ("apiGroups", "resources", "verbs")
            ]
            rows.append(f"| {' | '.join(columns)} | {rule['why']} | `{rule['value']}` |")
    return "\n".join(rows)
