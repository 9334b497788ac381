"""Read the inputs of the owned-pods safeguard."""

from dataclasses import dataclass

from msgspec.structs import replace

from controller.algorithm.extensions.owned_pods import has_foreign_name
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Observation
from controller.api.spec import Autoscaler
from controller.informer.owners import ReplicaSetOwners
from controller.informer.store import Store


@dataclass(frozen=True)
class OwnershipReader:
    """Adds ownership to observations.

    Attributes:
        may_watch_workloads: Whether ReplicaSets may be watched without the safeguard (`--scale-reads=cache`).
    """

    owners: ReplicaSetOwners
    autoscalers: Store[HorizontalPodAutoscaler]
    may_watch_workloads: bool

    async def add_ownership(self, autoscaler: Autoscaler, observation: Observation) -> Observation:
        """Add the inputs if the safeguard is enabled, or if a pod looks foreign, for diagnosis and `replay --set`."""
        target, is_enabled = autoscaler.spec.target, "owned-pods" in autoscaler.safeguards
        owners = {pod.owner for pod in observation.pods}
        if not is_enabled and not (self.may_watch_workloads and any(has_foreign_name(item, target) for item in owners)):
            return observation
        others = [self.autoscalers.get(key) for key in observation.overlapping if key != autoscaler.key]
        targets = {(hpa.spec.target.kind, hpa.spec.target.name) for hpa in others if hpa is not None}
        wait_s = 15 if is_enabled else 1  # Without the first list, the safeguard would count foreign pods.
        inputs = replace(
            observation.extensions,
            replica_set_owners=await self.owners.get(autoscaler.namespace, observation.pods, wait_s),
            has_exclusive_target=(target.kind, target.name) not in targets,
        )
        return replace(observation, extensions=inputs)
