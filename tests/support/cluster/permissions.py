"""Load the chart's RBAC rules, so that tests run with the permissions that users get."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml

_FILE = Path(__file__).parents[3] / "charts" / "hpa-controller" / "files" / "permissions.yaml"
PERMISSIONS: dict[str, list[dict[str, Any]]] = yaml.safe_load(_FILE.read_text())
"""RBAC rules by section."""


def rules(section: str, *enabled: str) -> list[dict[str, Any]]:
    """Return the PolicyRules of a section whose `when` conditions are all in `enabled`."""
    return [
        {key: rule[key] for key in ("apiGroups", "resources", "verbs")}
        for rule in PERMISSIONS[section]
        if set(rule["when"]) <= set(enabled)
    ]
