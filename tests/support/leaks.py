"""Fail the test that leaks a resource, instead of the test during which the garbage collector happens to run."""

import contextlib
import gc
import os
import stat
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

_WITH_CONTROL_PLANE: Final = {"e2e", "conformance"}
"""These suites share connection pools between tests."""

_POLLS_MAX: Final = 500
_POLL_S: Final = 0.01


def list_sockets() -> set[tuple[int, int]]:
    """Return the descriptor and the inode of each open socket of this process."""
    sockets = set()
    for path in Path("/dev/fd").iterdir():
        with contextlib.suppress(OSError):
            status = os.fstat(int(path.name))
            if stat.S_ISSOCK(status.st_mode):
                sockets.add((int(path.name), status.st_ino))
    return sockets


@pytest.fixture(autouse=True, scope="module")
def freeze_heap() -> None:
    """Exclude the existing objects from garbage collection, which makes a collection after each test cheap."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def check_leaks(request: pytest.FixtureRequest) -> Iterator[None]:
    """Collect the test's garbage, which raises its ResourceWarnings now, and fail if a new socket is still open."""
    before = list_sockets()
    yield
    if _WITH_CONTROL_PLANE & set(request.path.relative_to(request.config.rootpath).parts):
        return
    gc.collect()
    # A server in another thread closes its side of a connection a moment after the client.
    for _ in range(_POLLS_MAX):
        if not (leaked := list_sockets() - before):
            return
        time.sleep(_POLL_S)
    pytest.fail(f"the test left sockets open, with descriptors {sorted(descriptor for descriptor, _ in leaked)}")
