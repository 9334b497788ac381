"""The pods of a simulated scale target."""

import bisect
from collections.abc import Iterator
from typing import Final

import msgspec

from controller.api.observed import Container, Pod, PodRequests, Readiness
from controller.util.timestamps import NANOSECONDS

SELECTOR: Final = "app=simulated"
_LABELS: Final = {"app": "simulated"}
_INITIAL_AGE_NS: Final = 3_600 * NANOSECONDS
"""The time for which the initial pods have already been ready."""


class SimulatedPod(msgspec.Struct, frozen=True, gc=False):
    """A pod, with times relative to the start of the simulation."""

    name: str
    created_ns: int
    ready_ns: int


class Workload:
    """A Deployment without rollouts or failures.

    Pods start immediately and become ready after a fixed delay. As in a ReplicaSet, scaling down removes unready
    pods first, then the newest.
    """

    def __init__(self, requests: PodRequests, replicas: int, start_up_ns: int) -> None:
        self._requests = requests
        self._start_up_ns = start_up_ns
        self._created = 0
        self._pods: list[SimulatedPod] = []
        """Sorted by age, oldest first, and therefore also by name and ready time."""
        self._add(replicas, -_INITIAL_AGE_NS - start_up_ns)

    @property
    def replicas(self) -> int:
        """The number of pods."""
        return len(self._pods)

    def scale(self, replicas: int, t_ns: int) -> None:
        """Add or remove pods at time `t_ns`."""
        del self._pods[replicas:]
        self._add(replicas - len(self._pods), t_ns)

    def ready(self, t_ns: int) -> int:
        """Return the number of pods that are ready at `t_ns`."""
        return bisect.bisect_right(self._pods, t_ns, key=_ready_ns)

    def readiness(self, t_ns: int) -> Iterator[tuple[str, bool]]:
        """Yield each pod's name and whether it is ready at `t_ns`."""
        ready = self.ready(t_ns)
        for index, pod in enumerate(self._pods):
            yield pod.name, index < ready

    def names(self) -> frozenset[str]:
        """Return the names of all pods."""
        return frozenset(pod.name for pod in self._pods)

    def pods(self, t_ns: int, start_ns: int) -> tuple[Pod, ...]:
        """Return the pods as the algorithm observes them. `start_ns` is the wall time at the start."""
        return tuple(self._observe(pod, t_ns, start_ns) for pod in self._pods)

    def _observe(self, pod: SimulatedPod, t_ns: int, start_ns: int) -> Pod:
        is_ready = pod.ready_ns <= t_ns
        return Pod(
            name=pod.name,
            labels=_LABELS,
            phase="Running",
            requests=self._requests,
            started_ns=start_ns + pod.created_ns,
            ready=Readiness(str(is_ready), start_ns + (pod.ready_ns if is_ready else pod.created_ns)),
        )

    def _add(self, count: int, created_ns: int) -> None:
        for _ in range(count):
            self._created += 1
            self._pods.append(SimulatedPod(f"pod-{self._created:07}", created_ns, created_ns + self._start_up_ns))


def _ready_ns(pod: SimulatedPod) -> int:
    return pod.ready_ns


def build_requests(containers: tuple[str, ...], amounts_milli: dict[str, int]) -> PodRequests:
    """Build pod requests in which every container requests `amounts_milli`."""
    amounts_nano = {resource: amount * 1_000_000 for resource, amount in amounts_milli.items()}
    return PodRequests(tuple(Container(name, amounts_nano) for name in containers))
