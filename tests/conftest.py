import asyncio
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
import structlog
from hypothesis import Phase, given, is_hypothesis_test, settings
from hypothesis import strategies as st

from tests.support.leaks import check_leaks, freeze_heap  # noqa: F401  # Fixtures for every test.
from tests.support.tiers import pytest_addoption, pytest_runtest_makereport, pytest_runtest_setup  # noqa: F401

# looptime calls get_event_loop() in every test. Prevent asyncio from creating a loop in synchronous tests:
# the loop would never be closed, and its ResourceWarning would fail an unrelated test.
asyncio.set_event_loop(None)

# Skip the explain phase, because its line tracing dominates the run time of property tests.
# The examples are fixed by default, so that a commit that passed once also passes on another machine.
settings.register_profile(
    "suite",
    deadline=None,
    derandomize=os.environ.get("NEW_EXAMPLES", "0") == "0",
    phases=[phase for phase in Phase if phase is not Phase.explain],
)
settings.load_profile("suite")

_UNTRACED = tuple(
    Path(__file__).parent / name
    for name in (
        "fuzz",
        "integration/lab/apiserver",
        "unit/lab",
        # These simulate minutes or hours in virtual time.
        "integration/lab/test_command.py",
        "integration/controller/reconciler/test_hanging_requests.py",
        "integration/kubectl_hpa/diagnosis/test_renaming.py",
        "integration/kubectl_hpa/report/test_broken_dependency.py",
        "integration/kubectl_hpa/report/test_one_report.py",
        "integration/controller/reconciler/test_fault_tolerance.py",
        "integration/controller/load",
        "integration/controller/metrics/test_isolation.py",
        "unit/controller/algorithm/extensions/test_closed_loop.py",
        "unit/controller/algorithm/test_upstream_recordings.py",
        "unit/controller/manager/test_isolation.py",
        "unit/controller/reconciler/test_backpressure.py",
    )
)


def pytest_itemcollected(item: pytest.Item) -> None:
    """Count only short example tests toward the coverage. Tracing would double the time of the others."""
    is_generated = is_hypothesis_test(getattr(item, "obj", None))
    if is_generated or any(map(item.path.is_relative_to, _UNTRACED)):
        item.add_marker(pytest.mark.no_cover)


@pytest.fixture(autouse=True, scope="session")
def hide_options() -> None:
    """Keep this run's options from tests that start pytest. The xdist workers have read them by now."""
    os.environ.pop("PYTEST_ADDOPTS", None)


@pytest.fixture(autouse=True, scope="session")
def start_hypothesis() -> None:
    """Run Hypothesis once before `freeze_heap`. Its first run searches the heap, and warns if the heap is frozen."""
    given(st.none())(lambda _: None)()


@pytest.fixture(autouse=True, scope="module")
def restore_logging() -> Iterator[None]:
    """Undo the global structlog configuration of commands that ran in process, so that later tests see their logs."""
    config = structlog.get_config()
    yield
    structlog.configure(**config)
