"""The faults of `--fault`, and the schedule that turns them on and off."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

import msgspec

from lab.apiserver.faults import (
    Delay,
    Disconnect,
    Drop,
    Duplicate,
    Expire,
    Fault,
    FaultTarget,
    Garbage,
    Injection,
    Reject,
    Reorder,
    Silence,
)
from lab.metrics import METRICS_GROUPS
from lab.rng import jitter

if TYPE_CHECKING:
    # `lab --help` lists the faults, and must not wait for aiohttp to load.
    from lab.apiserver.server import LabServer

_QUIET_S: Final = 20.0
_ACTIVE_S: Final = 8.0
_MOMENT_S: Final = 1.0
_JITTER: Final = 0.25

RESTART: Final = "api-restart"
EMPTY: Final = "metrics-empty"


class NamedFault(msgspec.Struct, frozen=True):
    """A description and the faults to inject. `once` marks a momentary fault, such as a restart."""

    description: str
    faults: tuple[tuple[Fault, FaultTarget], ...] = ()
    probability: float = 1.0
    once: bool = False


def _on_metrics(fault: Fault) -> tuple[tuple[Fault, FaultTarget], ...]:
    return tuple((fault, FaultTarget(path_prefix=f"/apis/{group}")) for group in METRICS_GROUPS)


_WATCHES: Final = FaultTarget(verb="watch")

NAMED_FAULTS: Final[dict[str, NamedFault]] = {
    "watch-drop": NamedFault("reset all watch connections", ((Disconnect(), _WATCHES),), once=True),
    "watch-half-open": NamedFault("keep watches open but stop sending events", ((Silence(), _WATCHES),)),
    "watch-reorder": NamedFault("swap adjacent watch events", ((Reorder(), _WATCHES),)),
    "watch-duplicate": NamedFault("send each watch event twice", ((Duplicate(), _WATCHES),)),
    "watch-expired": NamedFault("end watches with 410 Gone", ((Expire(), _WATCHES),), once=True),
    "conflict": NamedFault(
        "reject half of scale and status updates with 409 Conflict",
        (
            (Reject(409), FaultTarget(verb="update", subresource="scale")),
            (Reject(409), FaultTarget(verb="update", subresource="status")),
        ),
        probability=0.5,
    ),
    "throttle": NamedFault(
        "reject half of gets and updates with 429 and Retry-After: 1",
        (
            (Reject(429, retry_after_s=1), FaultTarget(verb="get")),
            (Reject(429, retry_after_s=1), FaultTarget(verb="update")),
        ),
        probability=0.5,
    ),
    "api-slow": NamedFault("delay every response by 2s", ((Delay(2.0), FaultTarget()),)),
    "api-drop": NamedFault(
        "reset the connection on a third of requests", ((Drop(), FaultTarget()),), probability=1 / 3
    ),
    RESTART: NamedFault("stop the API server for 3s", once=True),
    "metrics-slow": NamedFault("delay metrics API responses by 4s", _on_metrics(Delay(4.0))),
    "metrics-fail": NamedFault("fail metrics API requests with 503", _on_metrics(Reject(503))),
    "metrics-garbage": NamedFault("return invalid JSON from the metrics APIs", _on_metrics(Garbage())),
    EMPTY: NamedFault("return no samples from the metrics APIs"),
}


class FaultSchedule:
    """Cycles each fault: off for about 20 s, then on for about 8 s (1 s if it is momentary).

    Args:
        names: Keys of `NAMED_FAULTS`.
        server: The server to inject the faults into.
        restart: Restarts the server.
        notify: Called with the fault's name and `begins` or `ends`.
        seed: The seed for the jitter in the schedule.
    """

    def __init__(
        self,
        names: Sequence[str],
        server: "LabServer",
        restart: Callable[[], None],
        notify: Callable[[str, str], None],
        seed: int,
    ) -> None:
        self._server = server
        self._restart = restart
        self._notify = notify
        self._seed = seed
        self._active: dict[str, list[Injection]] = {}
        now_s = server.cluster.clock.monotonic_s()
        self._next_s = {name: now_s + self._get_duration_s(name, 0) for name in dict.fromkeys(names)}
        self._rounds = dict.fromkeys(self._next_s, 0)

    @property
    def active(self) -> tuple[str, ...]:
        """The names of the active faults."""
        return tuple(self._active)

    def step(self) -> None:
        """Start or end the faults that are due."""
        now_s = self._server.cluster.clock.monotonic_s()
        for name, due_s in self._next_s.items():
            if due_s > now_s:
                continue
            self._rounds[name] += 1
            if name in self._active:
                self._end(name)
            else:
                self._begin(name)
            self._next_s[name] = now_s + self._get_duration_s(name, self._rounds[name])
        # Each scrape refills the metrics, so clear them on every step.
        if EMPTY in self._active:
            self._clear_metrics()

    def stop(self) -> None:
        """End all faults permanently."""
        for name in list(self._active):
            self._end(name)
        self._next_s.clear()

    def _get_duration_s(self, name: str, number: int) -> float:
        active_s = _MOMENT_S if NAMED_FAULTS[name].once else _ACTIVE_S
        base = active_s if number % 2 else _QUIET_S
        return jitter(base, _JITTER, self._seed, name, number)

    def _begin(self, name: str) -> None:
        named = NAMED_FAULTS[name]
        self._notify(name, "begins")
        injections = [
            self._server.faults.inject(fault, target, probability=named.probability) for fault, target in named.faults
        ]
        if name == RESTART:
            self._restart()
        self._active[name] = injections

    def _end(self, name: str) -> None:
        for injection in self._active.pop(name):
            self._server.faults.remove(injection)
        self._notify(name, "ends")

    def _clear_metrics(self) -> None:
        feed = self._server.cluster.metrics
        feed.pods.clear()
        for described in feed.custom.values():
            described.clear()
        for key in feed.external:
            feed.external[key] = []
