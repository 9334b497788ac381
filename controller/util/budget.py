"""Limit the time that the slow requests of each namespace take."""

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final

from cachetools import LRUCache, TTLCache

BURST_S: Final = 5.0
"""The most time that a namespace can save, and the most that it can owe. A long outage leaves no long debt."""

_TURN_KEPT_S: Final = 35.0
"""A rejected request keeps its turn for two sync periods. After that, its HPA has probably been changed or deleted."""

_NAMESPACES_MAX: Final = 5_000
_REQUESTS_MAX: Final = 20_000
_TURNS_MAX: Final = 200
_FAST: Final = -1


@dataclass
class _Account:
    """The state of one namespace. `awaiting_turn` maps the hash of a rejected request to whether it is back."""

    updated_s: float
    awaiting_turn: TTLCache[int, bool]
    balance_s: float = BURST_S
    round_number: int = 0


class TimeBudget:
    """A token bucket of seconds for each namespace. Requests are identified across syncs by a key.

    A request that was fast the last time is always admitted. Other requests need a positive balance. HPAs are synced
    in the same order in every period, so the same requests would always find the budget spent. Slow requests therefore
    proceed in rounds: none is admitted again while a rejected request awaits its turn.
    """

    def __init__(self, refill_per_s: float, time_s: Callable[[], float]) -> None:
        """Give each namespace `refill_per_s` seconds per second of the monotonic clock `time_s`."""
        self._refill_per_s = refill_per_s
        self._time_s = time_s
        self._accounts: LRUCache[str, _Account] = LRUCache(_NAMESPACES_MAX)
        # The round in which each request was last slow, or _FAST. Only hashes are kept, because a key can be large.
        self._last_rounds: LRUCache[int, int] = LRUCache(_REQUESTS_MAX)

    def was_fast(self, namespace: str, key: Hashable) -> bool:
        """Return whether a request was fast the last time. A new request was not."""
        return self._last_rounds.get(hash((namespace, key))) == _FAST

    def was_slow(self, namespace: str, key: Hashable) -> bool:
        """Return whether a request was charged the last time. A new request was not."""
        return self._last_rounds.get(hash((namespace, key)), _FAST) != _FAST

    def is_spent(self, namespace: str) -> bool:
        """Return whether the namespace has no time left."""
        return self._refill(namespace).balance_s <= 0

    def admit(self, namespace: str, key: Hashable) -> bool:
        """Return whether a request may start now. If not, it keeps its turn."""
        if self.was_fast(namespace, key):
            return True
        account = self._refill(namespace)
        if account.balance_s <= 0:
            self.keep_turn(namespace, key)
            return False

        digest = hash((namespace, key))
        has_had_turn = self._last_rounds.get(digest) == account.round_number
        if has_had_turn and not all(account.awaiting_turn.values()):
            return False
        # An admitted request can be rejected again while it waits for a permit, so the round lasts until it has run.
        if has_had_turn and not account.awaiting_turn:
            account.round_number += 1
        if digest in account.awaiting_turn:
            account.awaiting_turn[digest] = True
        return True

    def keep_turn(self, namespace: str, key: Hashable) -> None:
        """Remember a rejected request, unless it is fast or has had its turn in this round."""
        account = self._refill(namespace)
        digest = hash((namespace, key))
        if self._last_rounds.get(digest) not in (_FAST, account.round_number):
            account.awaiting_turn[digest] = False

    def record_fast(self, namespace: str, key: Hashable) -> None:
        """Record a request that succeeded without a charge."""
        digest = hash((namespace, key))
        self._last_rounds[digest] = _FAST
        self._refill(namespace).awaiting_turn.pop(digest, None)

    def charge(self, namespace: str, key: Hashable, duration_s: float) -> float:
        """Charge the time of a slow request. Return the new balance in seconds, which is at least `-BURST_S`."""
        account = self._refill(namespace)
        digest = hash((namespace, key))
        self._last_rounds[digest] = account.round_number
        account.awaiting_turn.pop(digest, None)
        account.balance_s = max(-BURST_S, account.balance_s - duration_s)
        return account.balance_s

    def _refill(self, namespace: str) -> _Account:
        now_s = self._time_s()
        if namespace not in self._accounts:
            self._accounts[namespace] = _Account(now_s, TTLCache(_TURNS_MAX, _TURN_KEPT_S, self._time_s))
        account = self._accounts[namespace]
        earned_s = self._refill_per_s * (now_s - account.updated_s)
        account.balance_s = min(BURST_S, account.balance_s + earned_s)
        account.updated_s = now_s
        return account
