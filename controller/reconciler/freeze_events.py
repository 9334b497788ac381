"""Events that make a freeze visible in `kubectl describe hpa`, because a frozen HPA's status is not updated."""

import math
from collections.abc import Callable
from typing import Final

from cachetools import TTLCache

from controller.algorithm.record import SyncRecord
from controller.api.events import Event
from controller.api.objects import EventSink
from controller.reconciler.modes import ModeStore

REPEAT_INTERVAL_S: Final = 1800
"""Half of the API server's default event lifetime."""


class FreezeEventEmitter:
    """A sync observer that emits ScalingFrozen periodically during a freeze, and ScalingUnfrozen when writes resume."""

    def __init__(self, modes: ModeStore, event_recorder: EventSink, time_s: Callable[[], float]) -> None:
        self._modes = modes
        self._event_recorder = event_recorder
        self._reported: TTLCache[str, bool] = TTLCache(math.inf, REPEAT_INTERVAL_S, time_s)

    def __call__(self, sync: SyncRecord) -> None:
        """Emit an event if the HPA entered or left a freeze. Waiting for the modes at startup is not a freeze."""
        hpa, blocked = sync.autoscaler, sync.blocked
        if blocked is None:
            if hpa.key in self._reported and self._reported.pop(hpa.key, False):
                self._event_recorder.emit(hpa, Event("Normal", "ScalingUnfrozen", "the freeze has ended"))
        elif blocked.reason == "frozen" and self._modes.modes is not None and hpa.key not in self._reported:
            self._reported[hpa.key] = True
            self._event_recorder.emit(hpa, Event("Warning", "ScalingFrozen", blocked.message))
