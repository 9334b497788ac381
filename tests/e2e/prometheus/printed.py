"""Follow the steps that `doctor` and `create` print, as a user and an administrator would."""

from __future__ import annotations

import asyncio
import json
import re
import shlex
from typing import TYPE_CHECKING

from tests.support.cli import Result, run_cli

if TYPE_CHECKING:
    from collections.abc import Sequence

Queries = dict[str, dict[str, str]]
_ATTEMPTS_MAX = 12
_ANSWER = re.compile(r"^  (--metric .*\"orders\".*|--target-type AverageValue|--query .*max without.*)$", re.MULTILINE)
"""The choices that only the user can make in these tests."""

_TRANSIENT = re.compile("try again|has no value now")


def read_fix(snippet: str) -> list[str]:
    """Return the arguments of a printed `kubectl hpa create`, changed so that it applies the fix."""
    program, plugin, *arguments = shlex.split(snippet)
    assert (program, plugin, arguments[0]) == ("kubectl", "hpa", "create"), snippet
    arguments.remove("--dry-run")
    return [*(item for item in arguments if not item.startswith("--introspection-address")), "--yes"]


async def run_create(arguments: Sequence[str], flags: Sequence[str], queries: Queries) -> Result:
    """Run `create` and answer its questions. Add the values of any printed Helm command to `queries`."""
    current = list(arguments)
    for _ in range(_ATTEMPTS_MAX):
        result = await asyncio.to_thread(run_cli, *current, *flags)
        print(*current, result.output, result.errors, sep="\n")  # noqa: T201
        if choice := _ANSWER.search(result.errors):
            added = shlex.split(choice[1])
            if added[0] != "--target-type":
                current = [item for item in current if not item.startswith(("--metric=", "--query="))]
            current += (f"{name}={value}" for name, value in zip(added[::2], added[1::2], strict=True))
        elif result.code and _TRANSIENT.search(result.errors):
            await asyncio.sleep(3)
        else:
            break

    for command in re.findall(r"^  (helm upgrade .*)$", result.output, re.MULTILINE):
        for word in shlex.split(command):
            if value := re.fullmatch(r"prometheus\.queries\.([-\w]+)\.(\w+)=(.*)", word):
                queries.setdefault(value[1], {})[value[2]] = json.loads(value[3])
    return result


def needs_administrator(result: Result) -> bool:
    return "  helm upgrade " in result.output
