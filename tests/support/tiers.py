"""Pytest hooks that leave tests to another tier. Pytest's summary counts them by reason."""

from collections.abc import Generator

import pytest

from tests.support.cluster.install_kubernetes import SELECTED, is_at_least
from tests.support.cluster.programs import ProgramError

_REASONS = {
    "slow": "slow: run by `make e2e-long`",
    "needs_go": "needs a Go build: run by `make conformance`",
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--without", action="append", default=[], choices=_REASONS, help="skip tests with this marker")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test of another tier before its fixtures start."""
    if reason := _find_reason(item):
        pytest.skip(reason)


def _find_reason(item: pytest.Item) -> str | None:
    for name, reason in _REASONS.items():
        if name in item.config.getoption("without") and item.get_closest_marker(name):
            return reason
    marker = item.get_closest_marker("needs_release")
    if marker and not is_at_least(SELECTED, marker.args[0]):
        return f"needs Kubernetes {marker.args[0]}: run by `make conformance`"
    return None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Report a missing program in one line, without a traceback."""
    report = yield
    if call.excinfo is not None and call.excinfo.errisinstance(ProgramError):
        report.longrepr = str(call.excinfo.value)
    return report
