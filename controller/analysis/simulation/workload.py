"""The pods of a simulated scale target."""

import bisect
from typing import Final

from msgspec.structs import replace

from controller.api.observed import Pod, PodRequests, Readiness
from controller.util.timestamps import NANOSECONDS

SELECTOR: Final = "app=simulated"
_LABELS: Final = {"app": "simulated"}
_INITIAL_AGE_NS: Final = 3_600 * NANOSECONDS
"""The time for which the initial pods have already been ready."""


class Workload:
    """A Deployment without rollouts or failures.

    Pods start immediately and become ready after a fixed delay. As in a ReplicaSet, scaling down removes unready
    pods first, then the newest.
    """

    def __init__(self, requests: PodRequests, replicas: int, start_up_ns: int, start_ns: int) -> None:
        """Start with ready pods. All other times are relative to the wall time `start_ns`."""
        self._requests = requests
        self._start_up_ns = start_up_ns
        self._start_ns = start_ns
        self._created = 0
        # These lists have one entry per pod, oldest first.
        self.names: list[str] = []
        self._ready_ns: list[int] = []
        self._as_starting: list[Pod] = []
        self._as_ready: list[Pod] = []
        self.scale(replicas, -_INITIAL_AGE_NS - start_up_ns)

    @property
    def replicas(self) -> int:
        """The number of pods."""
        return len(self.names)

    def scale(self, replicas: int, t_ns: int) -> None:
        """Add or remove pods at time `t_ns`."""
        del self.names[replicas:], self._ready_ns[replicas:], self._as_starting[replicas:], self._as_ready[replicas:]
        wall_ns = self._start_ns + t_ns
        for _ in range(replicas - self.replicas):
            self._created += 1
            pod = Pod(f"pod-{self._created:07}", _LABELS, "Running", self._requests, started_ns=wall_ns)
            self.names.append(pod.name)
            self._ready_ns.append(t_ns + self._start_up_ns)
            self._as_starting.append(replace(pod, ready=Readiness("False", wall_ns)))
            self._as_ready.append(replace(pod, ready=Readiness("True", wall_ns + self._start_up_ns)))

    def ready(self, t_ns: int) -> int:
        """Return the number of pods that are ready at `t_ns`."""
        return bisect.bisect_right(self._ready_ns, t_ns)

    def changes(self, begin_ns: int, end_ns: int) -> list[int]:
        """Return the times within an interval at which pods become ready."""
        return self._ready_ns[self.ready(begin_ns) : self.ready(end_ns)]

    def pods(self, t_ns: int) -> tuple[Pod, ...]:
        """Return the pods as the algorithm observes them."""
        ready = self.ready(t_ns)
        return (*self._as_ready[:ready], *self._as_starting[ready:])
