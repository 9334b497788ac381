"""A bounded log of API requests, for tests to inspect."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


class RequestRecord(msgspec.Struct):
    """One request. `status` is 0 until the response starts."""

    method: str
    path: str
    query: str
    user_agent: str
    verb: str
    arrived_s: float
    status: int = 0
    body: bytes = b""


class RequestLog:
    """The last `limit` requests, oldest first. `total` also counts dropped requests."""

    def __init__(self, limit: int = 10_000) -> None:
        self._records: deque[RequestRecord] = deque(maxlen=limit)
        self.total = 0

    def append(self, record: RequestRecord) -> None:
        """Record a request."""
        self._records.append(record)
        self.total += 1

    def clear(self) -> None:
        """Drop all records."""
        self._records.clear()

    def select(self, predicate: Callable[[RequestRecord], bool]) -> list[RequestRecord]:
        """Return the requests that satisfy the predicate, oldest first."""
        return [record for record in self._records if predicate(record)]

    def __iter__(self) -> Iterator[RequestRecord]:
        return iter(tuple(self._records))

    def __len__(self) -> int:
        return len(self._records)
