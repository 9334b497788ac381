"""The schema and reader of `hpa-recording/1`, which holds the syncs of one HPA under the upstream controller."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any, Literal

import msgspec

from controller.api.codec.schemas import Int32
from tests.support.recordings.lines import RecordingError, decode_line, read_lines


class RecordedSettings(msgspec.Struct, rename="camel"):
    """The recorded controller's flags. Durations are in seconds."""

    sync_period: int = 15
    tolerance: float = 0.1
    downscale_stabilization: int = 300
    cpu_initialization_period: int = 300
    initial_readiness_delay: int = 30
    feature_gates: dict[str, bool] | None = None


class Header(msgspec.Struct):
    """The first line of a file. `hpa` is an autoscaling/v2 object and `kubernetes` is the controller's version."""

    format: Literal["hpa-recording/1"]
    name: str
    start: str
    hpa: dict[str, Any]
    about: str = ""
    kubernetes: str = "1.36.3"
    settings: RecordedSettings = msgspec.field(default_factory=RecordedSettings)


class RecordedScale(msgspec.Struct, rename="camel"):
    """The scale subresource, or the error from reading it. `update_errors` are the results of successive writes."""

    spec: Int32 = 0
    status: Int32 = 0
    selector: str = ""
    error: str | None = None
    update_errors: list[str] | None = None


class Ready(msgspec.Struct):
    """A pod's Ready condition. `since` is its lastTransitionTime, in seconds since the recording started."""

    status: str
    since: int


class RecordedContainer(msgspec.Struct, rename="camel"):
    """A container of a pod."""

    name: str
    requests: dict[str, str] | None = None
    restart_policy: str | None = None


class RecordedPod(msgspec.Struct, rename="camel"):
    """A pod. Times are in seconds since the recording started."""

    phase: str = ""
    labels: dict[str, str] | None = None
    start: int | None = None
    ready: Ready | None = None
    deleted: int | None = None
    containers: list[RecordedContainer] | None = None
    init_containers: list[RecordedContainer] | None = None
    pod_requests: dict[str, str] | None = None


class RecordedPodUsage(msgspec.Struct):
    """A PodMetrics item: usage by container and resource, over `window` seconds ending at `t`."""

    t: int
    window: int
    usage: dict[str, dict[str, str]]


class ResourceResponse(msgspec.Struct):
    """A metrics.k8s.io response. Absent `pods` means an empty list."""

    error: str | None = None
    pods: dict[str, RecordedPodUsage] | None = None


class PodSample(msgspec.Struct):
    """One pod's value of a custom metric."""

    t: int
    value: str
    window: int | None = None


class PodsResponse(msgspec.Struct):
    """A custom.metrics.k8s.io response for pods."""

    error: str | None = None
    pods: dict[str, PodSample] | None = None


class ObjectResponse(msgspec.Struct):
    """A custom.metrics.k8s.io response for one object."""

    t: int = 0
    value: str | None = None
    error: str | None = None


class ExternalResponse(msgspec.Struct):
    """An external.metrics.k8s.io response."""

    t: int = 0
    values: list[str] | None = None
    error: str | None = None


class Metrics(msgspec.Struct):
    """The metrics API responses of one sync, by metric name (`Kind/name/metric` for objects)."""

    resource: ResourceResponse | None = None
    pods: dict[str, PodsResponse] | None = None
    object: dict[str, ObjectResponse] | None = None
    external: dict[str, ExternalResponse] | None = None


class Outcome(msgspec.Struct, rename="camel"):
    """The result of a sync. `status` omits condition messages, and each event is a (type, reason) pair."""

    scaled_to: int | None
    status: dict[str, Any]
    status_writes: int
    events: list[tuple[str, str]]


class Tick(msgspec.Struct, rename="camel"):
    """One sync, `t` seconds after the start. `pods`, `hpa_spec` and `hpa_generation` hold only changes."""

    t: int
    scale: RecordedScale
    metrics: Metrics = msgspec.field(default_factory=Metrics)
    hpa_spec: dict[str, Any] | None = None
    pods: dict[str, RecordedPod | None] | None = None
    outcome: Outcome | None = None
    hpa_generation: int | None = None


class Recording:
    """A streaming reader for one file."""

    def __init__(self, path: Path) -> None:
        """Read the header. Raises `RecordingError` if the file is unreadable or has another format."""
        self.path = path
        self._lines = read_lines(path)
        number, line = next(self._lines, (1, b""))
        self.header = decode_line(path, number, line, Header)

    def ticks(self) -> Iterator[tuple[int, Tick]]:
        """Yield each tick with its line number.

        Raises:
            RecordingError: A line is malformed, truncated or out of order.
        """
        previous: int | None = None
        for number, line in self._lines:
            tick = decode_line(self.path, number, line, Tick)
            if previous is not None and tick.t <= previous:
                raise RecordingError(f"{self.path}:{number}: t={tick.t} follows t={previous}; ticks must be in order")
            previous = tick.t
            yield number, tick
