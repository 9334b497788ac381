"""The lab stores most fields unchecked, so it must reject every object that it could not run or print."""

import copy
from collections.abc import Iterator
from typing import Any

import pytest

from lab.apiserver.errors import StatusError
from lab.apiserver.resources import CRD
from lab.apiserver.tables import build_table
from tests.support.json_tree import list_keys
from tests.support.lab.objects import DEPLOYMENTS, HPAS, deployment, hpa, rollout_definition
from tests.unit.lab.simulator import Simulator

_REMOVED = object()
_VALUES: tuple[object, ...] = (_REMOVED, None, "", "x", -1, 1.5, True, [], [None], {}, {"x": []})
_TIME = "2026-01-01T00:00:00Z"
_METADATA = {
    "name": "web",
    "labels": {"app": "web"},
    "annotations": {"note": "kept"},
    "finalizers": ["example.com/hold"],
    "ownerReferences": [{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": "1"}],
}
_CONTAINER = {
    "name": "app",
    "image": "app:1",
    "resources": {"requests": {"cpu": "1"}, "limits": {"cpu": "2"}},
    "readinessProbe": {"initialDelaySeconds": 1},
}
_TEMPLATE = {
    "metadata": {"labels": {"app": "web"}},
    "spec": {
        "containers": [_CONTAINER],
        "initContainers": [{"name": "side", "image": "side:1", "restartPolicy": "Always"}],
        "terminationGracePeriodSeconds": 1,
    },
}
_POD_STATUS = {
    "phase": "Running",
    "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": _TIME}],
    "containerStatuses": [{"name": "app", "ready": True, "restartCount": 0, "state": {"waiting": {"reason": "Pull"}}}],
}
_OBJECTS: dict[str, dict[str, Any]] = {
    DEPLOYMENTS: deployment(
        replicas=1,
        minReadySeconds=1,
        paused=False,
        template=_TEMPLATE,
        selector={
            "matchLabels": {"app": "web"},
            "matchExpressions": [{"key": "app", "operator": "In", "values": ["web"]}],
        },
        strategy={"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": "10%"}},
    ),
    "replicationcontrollers": deployment(selector={"app": "web"}),
    "pods": {"metadata": _METADATA, "spec": {"containers": [_CONTAINER], "nodeName": "node-1"}, "status": _POD_STATUS},
    HPAS: {**hpa(), "status": {"lastScaleTime": _TIME, "conditions": _POD_STATUS["conditions"]}},
    "events": {"metadata": {"name": "web"}, "involvedObject": {"kind": "Pod"}, "message": "m", "lastTimestamp": _TIME},
    CRD.key: rollout_definition(labelSelectorPath=".status.selector"),
}


def _mutate(value: Any) -> Iterator[Any]:
    """Yield copies of a JSON value in which one field or item is replaced or removed."""
    for key in list_keys(value):
        for replacement in (*_VALUES, *_mutate(value[key])):
            changed = copy.copy(value)
            if replacement is _REMOVED:
                del changed[key]
            else:
                changed[key] = replacement
            yield changed


@pytest.mark.parametrize("resource", _OBJECTS)
def test_mutated_object_is_rejected_or_runs(resource: str) -> None:
    accepted = rejected = 0
    for obj in _mutate(_OBJECTS[resource]):
        sim = Simulator(nodes=1)
        cluster = sim.cluster
        try:
            created = cluster.create(resource, obj, with_status=True)
        except StatusError:
            rejected += 1
            continue
        accepted += 1
        for _ in range(2):
            for served in cluster.registry:
                build_table(served, cluster.backend.store.items(served), {}, cluster.clock.now())
            sim.step()
            sim.clock.now_s += 10
        cluster.delete(resource, created["metadata"]["name"])
        sim.step()
    assert accepted
    assert rejected
