"""Facts about a scale target that the algorithm does not need: its pod template, limits and pod owners."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from controller.api import quantity
from controller.api.codec.pods import decode_pod
from controller.api.observed import Pod, PodRequests

Limits = Mapping[str, Mapping[str, int]]
"""Resource limits in nano-units, by container and resource."""

TEMPLATE_HASH_LABELS: Final = {"pod-template-hash": "Deployment", "rollouts-pod-template-hash": "Rollout"}
"""The kinds that name their ReplicaSets NAME-HASH, by the pod label that holds the hash."""


class SelectedPod(msgspec.Struct, frozen=True):
    """A pod that matches the target's selector."""

    pod: Pod
    limits_nano: Limits = {}

    @property
    def owners(self) -> list[tuple[str, str]]:
        """The kind and name of the pod's controller, followed by the controller's owner if it is a ReplicaSet."""
        owner, labels = self.pod.owner, self.pod.labels
        if owner is None:
            return []
        # Deriving the ReplicaSet's owner from its name needs no permission to read ReplicaSets.
        parent, _, suffix = owner.name.rpartition("-")
        kinds = [kind for label, kind in TEMPLATE_HASH_LABELS.items() if labels.get(label) == suffix]
        return [(owner.kind, owner.name), *((kind, parent) for kind in kinds if owner.kind == "ReplicaSet")]


class Workload(msgspec.Struct, frozen=True, kw_only=True):
    """A target's pod template and selected pods. `requests` is None if the template is unknown."""

    requests: PodRequests | None = None
    limits_nano: Limits = {}
    pods: tuple[SelectedPod, ...] = ()


UNKNOWN_WORKLOAD: Final = Workload()


def decode_selected_pod(body: bytes) -> tuple[str, SelectedPod]:
    """Return a pod's namespace and the pod. Raises `DecodeError` if it is malformed."""
    namespace, pod, _ = decode_pod(body)
    raw = msgspec.json.decode(body)
    limits = {
        container["name"]: {name: quantity.parse(str(value)).nano() for name, value in _get_limits(container).items()}
        for container in _list_containers(raw.get("spec") or {})
    }
    return namespace, SelectedPod(pod, limits)


def decode_template(body: bytes) -> Workload:
    """Decode the pod template of a built-in workload. Raises `DecodeError` if it is malformed."""
    spec = msgspec.json.decode(body).get("spec", {}).get("template", {}).get("spec", {})
    for container in _list_containers(spec):
        # The API server defaults requests to limits in pods, but not in templates.
        if limits := _get_limits(container):
            container["resources"]["requests"] = limits | container["resources"].get("requests", {})
    _, template = decode_selected_pod(msgspec.json.encode({"metadata": {"name": "template"}, "spec": spec}))
    return Workload(requests=template.pod.requests, limits_nano=template.limits_nano)


def _list_containers(spec: dict[str, Any]) -> list[dict[str, Any]]:
    return [*spec.get("containers", ()), *spec.get("initContainers", ())]


def _get_limits(container: dict[str, Any]) -> dict[str, Any]:
    return (container.get("resources") or {}).get("limits") or {}
