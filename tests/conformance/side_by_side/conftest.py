"""The options that select a Kubernetes release and write tests/conformance/side_by_side/README.md."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.conformance.side_by_side.findings import Findings

if TYPE_CHECKING:
    from collections.abc import Iterator


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--side-by-side-report", metavar="FILE", help="write the results to FILE as Markdown")
    parser.addoption("--kubernetes", metavar="MINOR", help="run all scenarios on this release in test_releases.py")
    parser.addoption("--switches-only", action="store_true", help="with --kubernetes, run only what differs by release")
    parser.addoption("--scenarios", metavar="NAME,...", help="with --kubernetes, run only these general scenarios")


@pytest.fixture(scope="session")
def findings(pytestconfig: pytest.Config) -> Iterator[Findings]:
    """Collect results and write them to the --side-by-side-report file."""
    collected = Findings()
    yield collected
    # The option is registered only if this directory is named on the command line.
    path = pytestconfig.getoption("side_by_side_report", None)
    if path is not None:
        Path(path).write_text(collected.document())
