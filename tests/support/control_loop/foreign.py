"""Helpers for tests in which another controller updates the same HPA."""

from typing import Any

import msgspec

from controller.api.objects import StatusWrite
from tests.support.control_loop.objects import KEY, autoscaler, scale
from tests.support.control_loop.stage import PERIOD_S, Stage

SILENCE_S = 4 * PERIOD_S
"""How long a foreign write blocks an HPA in these tests."""


def another_writes(stage: Stage, manager: str = "kube-controller-manager", **status: Any) -> None:
    """Deliver another controller's status write to the HPA cache."""
    cached = stage.autoscalers.get(KEY)
    assert cached is not None
    time = f"2026-01-01T00:00:{len(cached.foreign_writes) + int(cached.version):02}Z"
    others = tuple(write for write in cached.foreign_writes if write.manager != manager)
    stage.autoscalers.put(
        msgspec.structs.replace(
            cached,
            version=str(int(cached.version) + 1),
            status=msgspec.structs.replace(cached.status, **status),
            foreign_writes=(*others, StatusWrite(manager, time)),
        )
    )


def overloaded(**options: Any) -> Stage:
    """Return a fixture with one HPA whose two pods use twice their CPU target."""
    stage = Stage(**options)
    stage.add(autoscaler(), scale(2))
    stage.uses(200, 200)
    return stage
