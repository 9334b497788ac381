"""Count log lines without storing them, so that long runs use little memory."""

from collections import Counter
from collections.abc import Iterator, MutableMapping
from contextlib import contextmanager
from typing import Any

import structlog


class LogCounter:
    """Counts lines by message, reason and HPA. `errors` holds the last error of each HPA."""

    def __init__(self) -> None:
        self.lines: Counter[tuple[str, str, str]] = Counter()
        self.errors: dict[str, str] = {}
        self.unexpected: list[str] = []

    @contextmanager
    def capture(self) -> Iterator[None]:
        """Capture all logs within the block."""
        before = structlog.get_config()
        structlog.configure(processors=[self._count])
        try:
            yield
        finally:
            structlog.configure(**before)

    def _count(self, _: object, __: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
        hpa = str(event.get("hpa") or "")
        self.lines[str(event.get("event")), str(event.get("reason") or ""), hpa] += 1
        if hpa and "error" in event:
            self.errors[hpa] = str(event["error"])
        if event.get("exc_info") and len(self.unexpected) < 10:
            self.unexpected.append(f"{event.get('event')}: {event}")
        raise structlog.DropEvent
