"""The owned-pods safeguard: count only the unfinished pods that the scale target owns."""

from typing import Final

from msgspec.structs import replace

from controller.algorithm.result import Effect
from controller.api.observed import Observation, Owner, PodsReading, Reading, ResourceReading, Scale
from controller.api.spec import Reference

FINISHED_PHASES: Final = ("Succeeded", "Failed")
_BUILTIN_GROUPS: Final = ("", "apps")


def filter_pods(target: Reference, observation: Observation) -> tuple[Observation, Effect | None]:
    """Remove foreign and finished pods and their samples. Pods of unknown ownership stay and are reported."""
    if not observation.pods:
        return observation, None

    running = [pod for pod in observation.pods if pod.phase not in FINISHED_PHASES]
    owned = _check_ownership(target, observation)
    kept = tuple(pod for pod in running if owned[pod.name] is not False)

    notes = []
    if foreign := len(running) - len(kept):
        notes.append(f"ignoring {foreign} pod(s) that {target.kind} {target.name} does not own")
    if finished := len(observation.pods) - len(running):
        notes.append(f"ignoring {finished} finished pod(s)")
    is_established = all(owned[pod.name] for pod in kept)
    if not is_established:
        notes.append("using the selector for pods whose ownership cannot be established")
    elif len(observation.overlapping) > 1 and observation.extensions.has_exclusive_target:
        notes.append("ignoring overlapping HPAs, which scale other targets")
        observation = replace(observation, overlapping=())

    names = {pod.name for pod in kept}
    readings = tuple(_filter_samples(reading, names) for reading in observation.readings)
    effect = Effect("owned-pods", "; ".join(notes)) if notes else None
    return replace(observation, pods=kept, readings=readings), effect


def _check_ownership(target: Reference, observation: Observation) -> dict[str, bool | None]:
    """Return whether the target owns each pod, by pod name. None means unknown."""
    uid = observation.scale.uid if isinstance(observation.scale, Scale) else ""
    parents = observation.extensions.replica_set_owners

    def is_owned(owner: Owner | None) -> bool | None:
        if owner is not None and owner.uid != uid and owner.kind == "ReplicaSet":
            if owner.uid not in parents:
                return None
            owner = parents[owner.uid]
        return owner is not None and owner.uid == uid

    owned = {pod.name: is_owned(pod.owner) for pod in observation.pods}
    if target.api_version.rpartition("/")[0] in _BUILTIN_GROUPS:
        is_traceable = any(pod.owner for pod in observation.pods)
    else:
        # An operator can manage its pods through objects that we do not read, such as a StatefulSet.
        is_traceable = any(owned[pod.name] for pod in observation.pods if pod.phase not in FINISHED_PHASES)
    return owned if uid and is_traceable else dict.fromkeys(owned)


def _filter_samples(reading: Reading, names: set[str]) -> Reading:
    """Keep only the named pods' samples. An AverageValue target would also count samples without a pod."""
    if isinstance(reading, ResourceReading):
        return replace(reading, items=tuple(item for item in reading.items if item.pod in names))
    if isinstance(reading, PodsReading):
        return replace(reading, samples={name: sample for name, sample in reading.samples.items() if name in names})
    return reading
