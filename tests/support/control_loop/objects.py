"""Builders of decoded objects with defaults, for control loop tests."""

from collections.abc import Iterable, Mapping
from typing import Final, TypeVar

from controller.api.objects import HorizontalPodAutoscaler, WatchedPod
from controller.api.observed import ContainerUsage, Pod, PodRequests, PodUsage, Readiness, ResourceReading, Scale
from controller.api.spec import (
    Behavior,
    ExternalMetric,
    MetricIdentifier,
    MetricSpec,
    ObjectMetric,
    PodsMetric,
    Reference,
    ResourceMetric,
    Spec,
    Target,
)
from controller.api.status import Status
from controller.informer.store import ReflectorStore

T = TypeVar("T")

NAMESPACE: Final = "shop"
KEY: Final = "shop/web"
WEB: Final = Reference("Deployment", "web", "apps/v1")
REQUESTS: Final = PodRequests(())

CPU: Final = ResourceMetric("cpu", Target("AverageValue", average_value_milli=100))
HITS: Final = ObjectMetric(MetricIdentifier("hits"), Reference("Service", "front"), Target("Value", value_milli=1000))
BACKLOG: Final = ExternalMetric(MetricIdentifier("backlog"), Target("AverageValue", average_value_milli=1000))
REQUESTS_PER_POD: Final = PodsMetric(MetricIdentifier("requests"), Target("AverageValue", average_value_milli=1000))


def autoscaler(
    *metrics: MetricSpec,
    name: str = "web",
    namespace: str = NAMESPACE,
    replicas_min: int | None = 1,
    replicas_max: int = 100,
    behavior: Behavior | None = None,
    status: Status | None = None,
    target: Reference | None = None,
    version: str = "1",
    uid: str = "",
    problem: str | None = None,
) -> HorizontalPodAutoscaler:
    """Build an HPA that targets the Deployment of the same name. The default metric is 100m CPU per pod."""
    target = target or Reference("Deployment", name, "apps/v1")
    return HorizontalPodAutoscaler(
        namespace,
        name,
        uid or f"uid-of-{name}",
        version,
        Spec(target, replicas_max, replicas_min, metrics or (CPU,), behavior),
        status or Status(),
        problem=problem,
    )


def scale(replicas: int, *, status: int | None = None, selector: str = "app=web", uid: str = "uid") -> Scale:
    """Build a scale. `status` is status.replicas and defaults to `replicas`."""
    return Scale(replicas, replicas if status is None else status, selector, uid)


def pod(name: str, labels: Mapping[str, str] | None = None, *, phase: str = "Running") -> Pod:
    """Build a pod that has been ready since the Unix epoch."""
    return Pod(
        name, {"app": "web"} if labels is None else labels, phase, REQUESTS, started_ns=0, ready=Readiness("True", 0)
    )


def watched_pod(
    name: str, labels: Mapping[str, str] | None = None, *, namespace: str = NAMESPACE, phase: str = "Running"
) -> WatchedPod:
    """Build a ready pod as the informer delivers it."""
    return WatchedPod(namespace, pod(name, labels, phase=phase))


def build_pods(name: str, count: int) -> list[WatchedPod]:
    """Build `count` ready pods of the Deployment `name`."""
    return [watched_pod(f"{name}-{number}", {"app": name}) for number in range(count)]


def usage(*milli: int, name: str = "web") -> ResourceReading:
    """Build a resource metrics response with the CPU usage of each pod of a Deployment, in millicores."""
    return ResourceReading(
        tuple(
            PodUsage(f"{name}-{number}", 0, 30_000_000_000, (ContainerUsage("app", {"cpu": value}),))
            for number, value in enumerate(milli)
        )
    )


def relist(store: ReflectorStore[T], items: Iterable[T]) -> None:
    """Replace the contents of a store, as a relist does."""
    staged = store.begin_replace()
    for item in items:
        staged.put(item)
    staged.commit()
