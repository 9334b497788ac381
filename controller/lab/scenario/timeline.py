"""Execution of timeline steps."""

from __future__ import annotations

from typing import TYPE_CHECKING

from controller.lab.apiserver.objects.errors import ApiError
from controller.lab.apiserver.objects.resources import get_nested
from controller.lab.controllers.pod_status import is_terminating
from controller.lab.units import parse_duration_s

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster
    from controller.lab.load.traffic import Traffic
    from controller.lab.scenario.model import Step, Target, Timeline


class _StepError(Exception):
    """A step cannot be executed."""


class TimelineRunner:
    """Executes timeline steps when they are due.

    Args:
        cluster: The cluster to modify.
        traffic: Resolves targets and their pods.
        timelines: The timelines to run.
        namespace: The namespace for timelines that do not set one.
        notify: Called with the subject and a message after each step.
    """

    def __init__(
        self,
        cluster: Cluster,
        traffic: Traffic,
        timelines: Sequence[Timeline],
        namespace: str,
        notify: Callable[[str, str], None],
    ) -> None:
        self._cluster = cluster
        self._traffic = traffic
        self._notify = notify
        start_s = cluster.clock.monotonic_s()
        self._due = [
            (
                start_s + parse_duration_s(step.at),
                parse_duration_s(timeline.spec.repeat_every or "0"),
                timeline.namespace or namespace,
                step,
            )
            for timeline in timelines
            for step in timeline.spec.steps
        ]

    def step(self) -> None:
        """Execute the steps that are due. A failed step is reported and skipped."""
        now_s = self._cluster.clock.monotonic_s()
        due = sorted((entry for entry in self._due if entry[0] <= now_s), key=lambda entry: entry[0])
        self._due = [entry for entry in self._due if entry[0] > now_s]
        for at_s, every_s, namespace, step in due:
            if every_s > 0:
                self._due.append((at_s + every_s, every_s, namespace, step))
            try:
                self._execute(step, namespace)
            except (ApiError, _StepError) as error:
                self._notify("timeline", f"the step at {step.at} failed: {error}")

    def _execute(self, step: Step, namespace: str) -> None:
        if (image := step.set_image) is not None:
            resource = self._resolve_resource(image.target)
            self._cluster.modify(resource, image.target.name, lambda obj: _set_image(obj, image.image), namespace)
            self._notify(_format_target(image.target), f"image set to {image.image}")
        if (scale := step.set_replicas) is not None:
            resource = self._resolve_resource(scale.target)
            self._cluster.set_replicas(resource, scale.target.name, scale.replicas, namespace)
            self._notify(_format_target(scale.target), f"manually scaled to {scale.replicas}")
        if (deleted := step.delete_pods) is not None:
            if problem := self._traffic.check_target(namespace, deleted.target):
                raise _StepError(problem)
            pods = self._traffic.select_pods(namespace, deleted.target, self._cluster.view("pods", namespace))
            present = [pod for pod in pods if not is_terminating(pod)]
            oldest = sorted(present, key=lambda pod: (pod["metadata"]["creationTimestamp"], pod["metadata"]["name"]))
            for pod in oldest[: deleted.count]:
                self._cluster.delete("pods", pod["metadata"]["name"], namespace)
            self._notify(
                _format_target(deleted.target), f"deleted {_format_pod_count(min(deleted.count, len(oldest)))}"
            )
        if (metrics := step.metrics) is not None:
            unavailable = self._cluster.metrics.unavailable
            (unavailable.discard if metrics.available else unavailable.add)(metrics.group)
            self._notify(metrics.group, "API is available" if metrics.available else "API is unavailable")

    def _resolve_resource(self, target: Target) -> str:
        resource = self._traffic.find_resource(target)
        if resource is None:
            raise _StepError(f"the lab does not support kind {target.kind}")
        return resource


def _set_image(obj: Object, image: str) -> None:
    containers = get_nested(obj, "spec", "template", "spec", "containers")
    if not isinstance(containers, list) or not containers or not isinstance(containers[0], dict):
        raise _StepError(f"{obj['kind']} {obj['metadata']['name']} has no template with a container")
    containers[0]["image"] = image


def _format_pod_count(pods: int) -> str:
    return "1 pod" if pods == 1 else f"{pods} pods"


def _format_target(target: Target) -> str:
    return f"{target.kind} {target.name}"
