"""Convert the pods and metrics of `hpa-recording/1` into the algorithm's input types."""

from collections.abc import Mapping
from functools import partial

from controller.analysis.recording import format_v1
from controller.api.codec.errors import convert_field, raises_decode_error
from controller.api.observed import (
    Container,
    ContainerUsage,
    ExternalReading,
    ObjectReading,
    Pod,
    PodRequests,
    PodsReading,
    PodUsage,
    ReadFailure,
    Readiness,
    Reading,
    ResourceReading,
    Sample,
)
from controller.api.quantity import milli, parse
from controller.api.selectors import Selector
from controller.api.spec import (
    ContainerResourceMetric,
    ExternalMetric,
    MetricSpec,
    ObjectMetric,
    PodsMetric,
    ResourceMetric,
)
from controller.util.timestamps import NANOSECONDS

DEFAULT_LABELS = {"app": "web"}
DEFAULT_WINDOW_S = 60

NOT_RECORDED = ReadFailure("the recording has no data for this metric")


class RecordedPods:
    """The current pods of a recording, whose ticks store only changes."""

    def __init__(self, start_ns: int) -> None:
        self._start_ns = start_ns
        self._pods: dict[str, Pod] = {}

    @raises_decode_error
    def update(self, changes: Mapping[str, format_v1.Pod | None]) -> None:
        """Apply a tick's changes, where None deletes a pod. Raises `DecodeError` for an invalid quantity."""
        for name, pod in changes.items():
            if pod is None:
                self._pods.pop(name, None)
            else:
                self._pods[name] = convert_field(f"pods.{name}", partial(_convert_pod, name, self._start_ns), pod)

    def matching(self, selector: Selector) -> tuple[Pod, ...]:
        """Return the matching pods, sorted by name."""
        return tuple(pod for _, pod in sorted(self._pods.items()) if selector.matches(pod.labels))


@raises_decode_error
def build_readings(metrics: tuple[MetricSpec, ...], responses: format_v1.Metrics, start_ns: int) -> tuple[Reading, ...]:
    """Return one reading per metric. Raises `DecodeError` for an invalid quantity."""
    return tuple(_build_reading(metric, responses, start_ns) for metric in metrics)


def _build_reading(metric: MetricSpec, responses: format_v1.Metrics, start_ns: int) -> Reading:
    match metric:
        case ResourceMetric() | ContainerResourceMetric():
            response = responses.resource or format_v1.ResourceResponse()
            return convert_field("metrics.resource", partial(_convert_resource, start_ns), response)
        case PodsMetric():
            name = metric.metric.name
            return convert_field(
                f"metrics.pods.{name}", partial(_build_pods_reading, start_ns), (responses.pods or {}).get(name)
            )
        case ObjectMetric():
            key = f"{metric.described.kind}/{metric.described.name}/{metric.metric.name}"
            return convert_field(
                f"metrics.object.{key}", partial(_convert_object, start_ns), (responses.object or {}).get(key)
            )
        case ExternalMetric():
            name = metric.metric.name
            return convert_field(
                f"metrics.external.{name}", partial(_convert_external, start_ns), (responses.external or {}).get(name)
            )
        case _:
            return NOT_RECORDED


def _convert_resource(start_ns: int, response: format_v1.ResourceResponse) -> Reading:
    if response.error is not None:
        return ReadFailure(response.error)
    return ResourceReading(
        tuple(
            PodUsage(
                name,
                start_ns + item.t * NANOSECONDS,
                item.window * NANOSECONDS,
                tuple(
                    ContainerUsage(container, {resource: milli(text) for resource, text in usage.items()})
                    for container, usage in item.usage.items()
                ),
            )
            for name, item in sorted((response.pods or {}).items())
        )
    )


def _build_pods_reading(start_ns: int, response: format_v1.PodsResponse | None) -> Reading:
    if response is None:
        return NOT_RECORDED
    if response.error is not None:
        return ReadFailure(response.error)
    return PodsReading(
        {
            name: Sample(
                milli(sample.value),
                start_ns + sample.t * NANOSECONDS,
                (DEFAULT_WINDOW_S if sample.window is None else sample.window) * NANOSECONDS,
            )
            for name, sample in (response.pods or {}).items()
        }
    )


def _convert_object(start_ns: int, response: format_v1.ObjectResponse | None) -> Reading:
    if response is None:
        return NOT_RECORDED
    if response.error is not None or response.value is None:
        return ReadFailure(response.error or "the response has no value")
    return ObjectReading(milli(response.value), start_ns + response.t * NANOSECONDS)


def _convert_external(start_ns: int, response: format_v1.ExternalResponse | None) -> Reading:
    if response is None:
        return NOT_RECORDED
    if response.error is not None:
        return ReadFailure(response.error)
    return ExternalReading(tuple(map(milli, response.values or ())), start_ns + response.t * NANOSECONDS)


def _convert_pod(name: str, start_ns: int, pod: format_v1.Pod) -> Pod:
    ready = pod.ready
    return Pod(
        name=name,
        labels=DEFAULT_LABELS if pod.labels is None else pod.labels,
        phase=pod.phase,
        requests=PodRequests(
            tuple(map(_convert_container, pod.containers or ())),
            tuple(map(_convert_container, pod.init_containers or ())),
            _parse_requests(pod.pod_requests),
        ),
        deleted=pod.deleted is not None,
        started_ns=None if pod.start is None else start_ns + pod.start * NANOSECONDS,
        ready=None if ready is None else Readiness(ready.status, start_ns + ready.since * NANOSECONDS),
    )


def _convert_container(container: format_v1.Container) -> Container:
    return Container(container.name, _parse_requests(container.requests), container.restart_policy == "Always")


def _parse_requests(requests: Mapping[str, str] | None) -> dict[str, int]:
    return {resource: parse(text).nano() for resource, text in (requests or {}).items()}
