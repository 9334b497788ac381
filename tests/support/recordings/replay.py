"""Replay an `hpa-recording/1` file through the algorithm in virtual time."""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.decision import conclude
from controller.algorithm.history import History
from controller.algorithm.record import SyncInputs
from controller.algorithm.result import Decision, SyncResult, Write, WriteFailed, Written
from controller.api import selectors
from controller.api.codec.autoscalers import parse_spec, parse_status, serialize_status
from controller.api.codec.errors import DecodeError, convert_field, raises_decode_error
from controller.api.extensions import parse_extensions
from controller.api.gates import find_closest_version, resolve_gates
from controller.api.observed import (
    Container,
    ContainerUsage,
    ExternalReading,
    ObjectReading,
    Observation,
    Pod,
    PodRequests,
    PodsReading,
    PodUsage,
    ReadFailure,
    Readiness,
    Reading,
    ResourceReading,
    Sample,
    Scale,
    ScaleFailure,
)
from controller.api.quantity import milli, parse
from controller.api.spec import (
    Autoscaler,
    ContainerResourceMetric,
    ExternalMetric,
    MetricSpec,
    ObjectMetric,
    PodsMetric,
    ResourceMetric,
    Settings,
    Spec,
)
from controller.util.timestamps import NANOSECONDS, Now, format_rfc3339, parse_rfc3339
from tests.support.recordings import format as recorded
from tests.support.recordings.lines import RecordingError

WRITE_ATTEMPTS: Final = 5
"""The number of times upstream attempts a scale write that conflicts."""


class Frame(msgspec.Struct, frozen=True):
    """One replayed sync. `tick.outcome` is what upstream did, and `outcome` is what this algorithm does."""

    tick: recorded.Tick
    inputs: SyncInputs
    decision: Decision
    write: Write | None
    outcome: recorded.Outcome


def replay(recording: recorded.Recording, settings: Settings | None = None) -> Iterator[Frame]:
    """Yield every sync, with the recorded settings by default. Raises `RecordingError` at the first malformed line."""
    try:
        state = Replay(recording.header, settings)
    except DecodeError as error:
        raise RecordingError(f"{recording.path}:1: {error}") from error

    for number, tick in recording.ticks():
        try:
            yield state.step(tick)
        except DecodeError as error:
            raise RecordingError(f"{recording.path}:{number}: {error}") from error


class Replay:
    """The state of the recorded HPA. Call `step` for each tick, in order."""

    def __init__(self, header: recorded.Header, settings: Settings | None = None) -> None:
        """Start a replay, optionally with other settings.

        Raises:
            DecodeError: The header's HPA or start time is malformed.
        """
        metadata = convert_field("hpa.metadata", _parse_metadata, header.hpa.get("metadata"))
        self._autoscaler = Autoscaler(
            metadata.namespace or "default",
            metadata.name or header.name,
            convert_field("hpa.spec", parse_spec, header.hpa.get("spec")),
            settings or build_settings(header),
            metadata.generation or 0,
        )
        self._extensions = parse_extensions(metadata.annotations or {})
        self._set_spec(self._autoscaler.spec)
        self._start_ns = convert_field("start", parse_rfc3339, header.start)
        self._status = convert_field("hpa.status", parse_status, header.hpa.get("status"))
        self._history = History()
        self._pods: dict[str, Pod] = {}

    def step(self, tick: recorded.Tick) -> Frame:
        """Run one sync.

        Raises:
            DecodeError: The tick has a malformed quantity, time or spec.
        """
        if tick.hpa_spec is not None:
            self._set_spec(convert_field("hpaSpec", parse_spec, tick.hpa_spec))
        if tick.hpa_generation is not None:
            self._autoscaler = replace(self._autoscaler, generation=tick.hpa_generation)
        self._update_pods(tick.pods or {})
        now_ns = self._start_ns + tick.t * NANOSECONDS
        convert_field("t", format_rfc3339, now_ns)  # Reject a time that the status could not store.
        now = Now(now_ns, now_ns)

        inputs = SyncInputs(self._autoscaler, self._observe(tick), self._history, now)
        decision = inputs.decide()
        write = _simulate_write(tick.scale.update_errors or []) if decision.rescales else None
        result = conclude(self._autoscaler, self._status, decision, write, now)
        self._history = result.history
        self._status = result.status
        return Frame(tick, inputs, decision, write, _build_outcome(result))

    def _set_spec(self, spec: Spec) -> None:
        self._autoscaler = replace(self._autoscaler, spec=replace(spec, extensions=self._extensions))

    @raises_decode_error
    def _update_pods(self, changes: Mapping[str, recorded.RecordedPod | None]) -> None:
        """Apply a tick's changes, where None deletes a pod. Raises `DecodeError` for an invalid quantity."""
        for name, pod in changes.items():
            if pod is None:
                self._pods.pop(name, None)
            else:
                self._pods[name] = convert_field(f"pods.{name}", partial(_convert_pod, name, self._start_ns), pod)

    def _observe(self, tick: recorded.Tick) -> Observation:
        if tick.scale.error is not None:
            return Observation(ScaleFailure(tick.scale.error), self._status)
        scale = Scale(tick.scale.spec, tick.scale.status, tick.scale.selector)
        try:
            selector = selectors.parse(scale.selector)
            pods = tuple(pod for _, pod in sorted(self._pods.items()) if selector.matches(pod.labels))
        except selectors.SelectorError:
            pods = ()
        readings = tuple(_build_reading(metric, tick.metrics, self._start_ns) for metric in self._autoscaler.metrics)
        return Observation(scale, self._status, pods, readings, (self._autoscaler.key,) if pods else ())


def build_settings(header: recorded.Header) -> Settings:
    """Return the recorded controller's settings, including its Kubernetes version. Unknown gates are ignored."""
    flags = header.settings
    gates = resolve_gates(find_closest_version(header.kubernetes), flags.feature_gates)
    return Settings(
        tolerance=flags.tolerance,
        downscale_stabilization_ns=flags.downscale_stabilization * NANOSECONDS,
        cpu_initialization_period_ns=flags.cpu_initialization_period * NANOSECONDS,
        initial_readiness_delay_ns=flags.initial_readiness_delay * NANOSECONDS,
        gates=replace(gates, infers_scale_to_zero=False),  # The built-in controller made the recording.
    )


def _build_outcome(result: SyncResult) -> recorded.Outcome:
    """Convert a sync's result to its recorded form. Raises `DecodeError` if a timestamp is out of range."""
    try:
        status = serialize_status(result.status)
    except ValueError as error:
        raise DecodeError("a timestamp is out of range", "hpa.status") from error
    for condition in status.get("conditions", ()):
        condition.pop("message", None)

    events: list[tuple[str, str]] = [
        (event.type, event.reason) for event in (*result.events, *result.events_after_status)
    ]
    return recorded.Outcome(result.scaled_to, status, int(result.status_changed), events)


class _Metadata(msgspec.Struct):
    name: str | None = None
    namespace: str | None = None
    generation: int | None = None
    annotations: dict[str, str] | None = None


@raises_decode_error
def _parse_metadata(value: Any) -> _Metadata:
    return _Metadata() if value is None else msgspec.convert(value, _Metadata)


def _simulate_write(errors: list[str]) -> Write:
    """Return the result of a scale write whose successive attempts fail with `errors`. Only conflicts are retried."""
    for error in errors[:WRITE_ATTEMPTS]:
        if error != "conflict":
            return WriteFailed(error)
    return WriteFailed("conflict") if len(errors) >= WRITE_ATTEMPTS else Written()


DEFAULT_LABELS = {"app": "web"}
DEFAULT_WINDOW_S = 60

NOT_RECORDED = ReadFailure("the recording has no data for this metric")


@raises_decode_error
def _build_reading(metric: MetricSpec, responses: recorded.Metrics, start_ns: int) -> Reading:
    """Return the recorded reading of a metric. Raises `DecodeError` for an invalid quantity."""

    def convert(field: str, converter: Callable[[int, Any], Reading], response: Any) -> Reading:
        if response is None:
            return NOT_RECORDED
        if response.error is not None:
            return ReadFailure(response.error)
        return convert_field(f"metrics.{field}", partial(converter, start_ns), response)

    match metric:
        case ResourceMetric() | ContainerResourceMetric():
            return convert("resource", _convert_resource, responses.resource or recorded.ResourceResponse())
        case PodsMetric(metric=identifier):
            return convert(f"pods.{identifier.name}", _convert_samples, (responses.pods or {}).get(identifier.name))
        case ObjectMetric():
            key = f"{metric.described.kind}/{metric.described.name}/{metric.metric.name}"
            return convert(f"object.{key}", _convert_object, (responses.object or {}).get(key))
        case ExternalMetric():
            name = metric.metric.name
            return convert(f"external.{name}", _convert_external, (responses.external or {}).get(name))
        case _:
            return NOT_RECORDED


def _convert_resource(start_ns: int, response: recorded.ResourceResponse) -> Reading:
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


def _convert_samples(start_ns: int, response: recorded.PodsResponse) -> Reading:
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


def _convert_object(start_ns: int, response: recorded.ObjectResponse) -> Reading:
    if response.value is None:
        return ReadFailure("the response has no value")
    return ObjectReading(milli(response.value), start_ns + response.t * NANOSECONDS)


def _convert_external(start_ns: int, response: recorded.ExternalResponse) -> Reading:
    return ExternalReading(tuple(map(milli, response.values or ())), start_ns + response.t * NANOSECONDS)


def _convert_pod(name: str, start_ns: int, pod: recorded.RecordedPod) -> Pod:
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


def _convert_container(container: recorded.RecordedContainer) -> Container:
    return Container(container.name, _parse_requests(container.requests), container.restart_policy == "Always")


def _parse_requests(requests: Mapping[str, str] | None) -> dict[str, int]:
    return {resource: parse(text).nano() for resource, text in (requests or {}).items()}
