"""The Deployment status, which `kubectl rollout status` reads."""

from __future__ import annotations

from typing import TYPE_CHECKING

from controller.lab.clock import format_timestamp, parse_timestamp
from controller.lab.controllers import rollout
from controller.lab.controllers.conditions import find_condition, get_transition_time

if TYPE_CHECKING:
    from datetime import datetime

    from controller.lab.apiserver.objects.resources import Object

_NO_DEADLINE_S = 2**31 - 1
"""The `progressDeadlineSeconds` value that disables the deadline."""


def calculate_status(
    deployment: Object, new: Object | None, old: list[Object], now: datetime
) -> tuple[Object, float | None]:
    """Compute the status and the seconds until the progress deadline (None if there is none).

    `new` is the ReplicaSet of the current template, if it exists, and `old` holds the others.
    """
    replica_sets = [*old, *([new] if new else [])]

    def sum_field(name: str) -> int:
        return sum(replica_set["status"].get(name, 0) for replica_set in replica_sets)

    size = sum(replica_set["spec"]["replicas"] for replica_set in replica_sets)
    available = sum_field("availableReplicas")
    counts = {
        "observedGeneration": deployment["metadata"].get("generation", 1),
        "replicas": sum_field("replicas"),
        "updatedReplicas": new["status"].get("replicas", 0) if new else 0,
        "readyReplicas": sum_field("readyReplicas"),
        "availableReplicas": available,
        "unavailableReplicas": max(0, size - available),
    }
    # Omit zeros as the API server does, or the status would differ on every sync.
    status: Object = {name: value for name, value in counts.items() if value}
    status["terminatingReplicas"] = sum_field("terminatingReplicas")
    progressing, requeue_s = _build_progressing_condition(deployment, new, counts, now)
    conditions = [_build_available_condition(deployment, available, now), *([progressing] if progressing else [])]
    managed_types = {item["type"] for item in conditions}
    others = [item for item in deployment["status"].get("conditions") or () if item["type"] not in managed_types]
    return {**status, "conditions": [*others, *conditions]}, requeue_s


def _build_available_condition(deployment: Object, available: int, now: datetime) -> Object:
    desired = deployment["spec"]["replicas"]
    rolling = deployment["spec"]["strategy"].get("rollingUpdate")
    missing = 0
    if rolling is not None:
        missing = rollout.resolve_bounds(desired, rolling["maxSurge"], rolling["maxUnavailable"]).unavailable
    enough = available >= desired - missing
    status, previous = "True" if enough else "False", find_condition(deployment["status"], "Available")
    if previous is not None and previous["status"] == status:
        return previous
    moment = format_timestamp(now)
    return {
        "type": "Available",
        "status": status,
        "reason": "MinimumReplicasAvailable" if enough else "MinimumReplicasUnavailable",
        "message": f"{available} of {desired} pods are available; the minimum is {desired - missing}",
        "lastUpdateTime": moment,
        "lastTransitionTime": get_transition_time(deployment["status"], "Available", status, moment),
    }


def _build_progressing_condition(
    deployment: Object, new: Object | None, counts: dict[str, int], now: datetime
) -> tuple[Object | None, float | None]:
    """Return the Progressing condition, if any, and the seconds until it times out."""
    before = deployment["status"]
    previous = find_condition(before, "Progressing")
    deadline_s = deployment["spec"].get("progressDeadlineSeconds", _NO_DEADLINE_S)
    if deadline_s == _NO_DEADLINE_S:
        return None, None
    name = (new or deployment)["metadata"]["name"]
    current = previous if previous is not None and name in previous["message"] else None
    settled = counts["updatedReplicas"] == counts["replicas"]
    if current is not None and settled and current["reason"] == "NewReplicaSetAvailable":
        return current, None
    if deployment["spec"].get("paused"):
        return _build_progressing(before, "Unknown", "DeploymentPaused", f"{name} is paused", now), None
    complete = settled and counts["updatedReplicas"] == counts["availableReplicas"] == deployment["spec"]["replicas"]
    if new is not None and complete:
        return _build_progressing(before, "True", "NewReplicaSetAvailable", f"{name} is rolled out", now), None
    if current is None:
        text = f"{name} is the new replica set"
        return _build_progressing(before, "True", "NewReplicaSetCreated", text, now), float(deadline_s)
    return _check_deadline(before, current, counts, deadline_s, now)


def _check_deadline(
    before: Object, current: Object, counts: dict[str, int], deadline_s: int, now: datetime
) -> tuple[Object, float | None]:
    """Return the condition of an unfinished rollout, which fails after `deadline_s` without progress."""
    name = current["message"].partition(" ")[0]
    if _has_progressed(before, counts) or current["reason"] == "DeploymentPaused":
        return _build_progressing(before, "True", "ReplicaSetUpdated", f"{name} is rolling out", now), float(deadline_s)
    if current["status"] == "False":
        return current, None
    waited_s = (now - parse_timestamp(current["lastUpdateTime"])).total_seconds()
    if waited_s < deadline_s:
        return current, deadline_s - waited_s
    text = f"{name} made no progress for {deadline_s} seconds"
    return _build_progressing(before, "False", "ProgressDeadlineExceeded", text, now), None


def _build_progressing(before: Object, status: str, reason: str, message: str, now: datetime) -> Object:
    moment = format_timestamp(now)
    return {
        "type": "Progressing",
        "status": status,
        "reason": reason,
        "message": message,
        "lastUpdateTime": moment,
        "lastTransitionTime": get_transition_time(before, "Progressing", status, moment),
    }


def _has_progressed(before: Object, counts: dict[str, int]) -> bool:
    """Return whether the rollout has advanced, like upstream's `DeploymentProgressing`."""
    left = before.get("replicas", 0) - before.get("updatedReplicas", 0)
    grown = any(
        counts[name] > before.get(name, 0) for name in ("updatedReplicas", "readyReplicas", "availableReplicas")
    )
    return grown or counts["replicas"] - counts["updatedReplicas"] < left
