"""Helpers for tests in which another controller updates the same HPA."""

from typing import Any

import msgspec

from controller.api.objects import StatusWrite
from tests.support.control_loop.fixture import PERIOD_S, ControllerFixture
from tests.support.control_loop.objects import KEY, autoscaler, scale

SILENCE_S = 4 * PERIOD_S
"""The time for which a foreign write blocks an HPA in these tests."""


def write_foreign_status(fixture: ControllerFixture, manager: str = "kube-controller-manager", **status: Any) -> None:
    """Deliver another controller's status write to the HPA cache."""
    cached = fixture.autoscalers.get(KEY)
    assert cached is not None
    time = f"2026-01-01T00:00:{len(cached.foreign_writes) + int(cached.version):02}Z"
    others = tuple(write for write in cached.foreign_writes if write.manager != manager)
    fixture.autoscalers.put(
        msgspec.structs.replace(
            cached,
            version=str(int(cached.version) + 1),
            status=msgspec.structs.replace(cached.status, **status),
            foreign_writes=(*others, StatusWrite(manager, time)),
        )
    )


def build_overloaded(**options: Any) -> ControllerFixture:
    """Return a fixture with one HPA whose two pods use twice their CPU target."""
    fixture = ControllerFixture(**options)
    fixture.add(autoscaler(), scale(2))
    fixture.set_usage(200, 200)
    return fixture
