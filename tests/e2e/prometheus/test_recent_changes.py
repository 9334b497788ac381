"""`doctor` reads an HPA's recent changes from a real API server, and their values from a real Prometheus."""

import asyncio
import json
from pathlib import Path

from controller.api.annotations import ANNOTATION
from controller.util.clock import SystemClock
from controller.util.timestamps import NANOSECONDS, format_rfc3339
from tests.e2e.prometheus import remote_write
from tests.e2e.prometheus.programs import Prometheus
from tests.support.cli import run_cli
from tests.support.cluster import autoscalers
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload_kinds import STATEFUL_SET

TARGET = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "web"}
SOURCE = {"describedObject": TARGET, "metric": {"name": "load"}, "target": {"type": "Value", "value": "24"}}
HPA = {
    "metadata": {"name": "web", "annotations": {ANNOTATION: "load: sum(load)"}},
    "spec": {"scaleTargetRef": TARGET, "maxReplicas": 9, "metrics": [{"type": "Object", "object": SOURCE}]},
}


def get_now_s() -> int:
    return SystemClock().now().wall_ns // NANOSECONDS


def build_rescale(namespace: str, replicas: int, at_s: int) -> dict[str, object]:
    return {
        "metadata": {"generateName": "web."},
        "involvedObject": {"kind": "HorizontalPodAutoscaler", "namespace": namespace, "name": "web"},
        "reason": "SuccessfulRescale",
        "message": f"New size: {replicas}; reason: load above target",
        "firstTimestamp": format_rfc3339(at_s * NANOSECONDS),
        "lastTimestamp": format_rfc3339(at_s * NANOSECONDS),
    }


async def test_changes_have_their_own_values(control_plane: ControlPlane, namespace: str, tmp_path: Path) -> None:
    admin = control_plane.admin
    await admin.create(STATEFUL_SET.path(namespace), STATEFUL_SET.manifest("web", 7))
    await admin.create(autoscalers.path(namespace), HPA)
    changed_s = get_now_s()
    for event in (build_rescale(namespace, 2, changed_s - 600), build_rescale(namespace, 7, changed_s)):
        await admin.create(f"/api/v1/namespaces/{namespace}/events", event)

    async def has_fallen() -> bool:
        return get_now_s() >= changed_s + 2

    async with Prometheus.start(tmp_path, tmp_path / "log", flags=remote_write.RECEIVER_FLAGS) as prometheus:
        key = frozenset({"__name__": "load", "namespace": namespace}.items())
        await remote_write.write(
            prometheus.url, {key: [(changed_s - 60, 6), (changed_s + 0.5, 41), (changed_s + 2, 23)]}
        )
        await wait_until(has_fallen, "the last sample")
        await admin.patch(autoscalers.path(namespace, "web"), {"spec": {"maxReplicas": 10}})
        flags = f"--kubeconfig={control_plane.admin_kubeconfig}", f"--prometheus-url={prometheus.url}"
        result = await asyncio.to_thread(run_cli, "doctor", "web", f"-n={namespace}", "-o=json", *flags)

    rescale, edit = json.loads(result.output)["evidence"][0]["changes"]
    assert (rescale["to"], rescale["before"], rescale["after"]) == (7, "41", "23")
    assert "changed the HPA" in edit["reason"]
