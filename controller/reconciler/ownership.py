"""Read the inputs of the owned-pods safeguard."""

from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from controller.algorithm.extensions.owned_pods import estimate_replica_set_owners
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Observation
from controller.api.spec import Autoscaler
from controller.informer.owners import ReplicaSetOwners
from controller.informer.store import Store

_FIRST_LIST_WAIT_S: Final = 15
"""The time to wait for the first list of ReplicaSets. Without the list, the safeguard counts foreign pods."""


@dataclass(frozen=True)
class OwnershipReader:
    """Adds ownership to observations."""

    owners: ReplicaSetOwners
    autoscalers: Store[HorizontalPodAutoscaler]

    async def add_ownership(self, autoscaler: Autoscaler, observation: Observation) -> Observation:
        """Add the safeguard's inputs. If it is disabled, read nothing and add an estimate for `replay --set`."""
        target = autoscaler.spec.target
        if "owned-pods" in autoscaler.safeguards:
            owners = await self.owners.get(autoscaler.namespace, observation.pods, _FIRST_LIST_WAIT_S)
        elif not (owners := estimate_replica_set_owners(target, observation)):
            return observation
        others = [self.autoscalers.get(key) for key in observation.overlapping if key != autoscaler.key]
        targets = {(hpa.spec.target.kind, hpa.spec.target.name) for hpa in others if hpa is not None}
        is_exclusive = (target.kind, target.name) not in targets
        inputs = replace(observation.extensions, replica_set_owners=owners, has_exclusive_target=is_exclusive)
        return replace(observation, extensions=inputs)
