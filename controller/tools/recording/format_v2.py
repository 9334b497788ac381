"""The schema and encoder of `hpa-recording/2`, which `run --record` writes.

Each line holds all inputs of one sync, so it can be replayed without the preceding lines. Field names, including the
names in the embedded `api` types, are part of the format.
"""

import secrets
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.history import History
from controller.algorithm.record import SyncRecord
from controller.algorithm.result import SyncResult, Write
from controller.api.codec.autoscalers import serialize_status
from controller.api.observed import (
    ExtensionInputs,
    Observation,
    Owner,
    Pod,
    PodRequests,
    Readiness,
    Reading,
    Scale,
    ScaleFailure,
)
from controller.api.spec import Settings, Spec, clamp_tolerance
from controller.api.status import Status
from controller.tools.recording.format_v1 import Outcome
from controller.tools.recording.lines import FORMAT_V2
from controller.util.timestamps import NANOSECONDS, Now, format_rfc3339_ms
from controller.util.version import PROGRAM, __version__


class Header(msgspec.Struct, omit_defaults=True, kw_only=True):
    """The first line of a file.

    Attributes:
        program: The name and version of the recording program.
        start: The start of the recording in RFC 3339, for display.
        began: The same time on the wall and monotonic clocks.
        settings: The flags, feature gates and emulated Kubernetes version.
        run: An ID shared by all files of one process.
        part: The file's number within the run, starting at 1.
        hpa: The HPA's `namespace/name` if the file holds only one HPA.
    """

    format: str
    program: str
    start: str
    began: Now
    settings: Settings
    sync_period_ns: int
    run: str
    part: int = 1
    hpa: str = ""


class RecordedPod(msgspec.Struct, frozen=True, omit_defaults=True):
    """A selected pod, without its labels. `template` is the index of its requests in `Tick.templates`."""

    name: str
    phase: str
    template: int = 0
    deleted: bool = False
    started_ns: int | None = None
    ready: Readiness | None = None
    owner: Owner | None = None


class Tick(msgspec.Struct, omit_defaults=True):
    """The stored form of a `SyncRecord`.

    Attributes:
        t: Seconds since the header's `began`.
        blocked: The reason that writes were blocked, or empty.
        restored: Whether the history was restored from a checkpoint.
        generation: The HPA's `metadata.generation`.
    """

    t: float
    time: str
    hpa: str
    now: Now
    concluded: Now
    spec: Spec
    scale: Scale | ScaleFailure
    status: Status
    history: History
    templates: tuple[PodRequests, ...] = ()
    pods: tuple[RecordedPod, ...] = ()
    readings: tuple[Reading, ...] = ()
    overlapping: tuple[str, ...] = ()
    write: Write | None = None
    blocked: str = msgspec.field(default="", name="withheld")
    restored: bool = msgspec.field(default=False, name="taken_up")
    scale_read_ns: int | None = None
    outcome: Outcome | None = None
    generation: int = 0
    extensions: ExtensionInputs = ExtensionInputs()

    def observation(self) -> Observation:
        """Rebuild the sync's observation. Raises `IndexError` if a pod's template index is out of range."""
        pods = tuple(
            Pod(
                pod.name, {}, pod.phase, self.templates[pod.template], pod.deleted, pod.started_ns, pod.ready, pod.owner
            )
            for pod in self.pods
        )
        return Observation(
            self.scale, self.status, pods, self.readings, self.overlapping, self.scale_read_ns, self.extensions
        )


class RecordingEncoder(msgspec.Struct, frozen=True):
    """Encoder for the JSON lines of a recording. Sync times are relative to `start`; `run` identifies the process."""

    sync_period_s: float
    start: Now
    run: str = msgspec.field(default_factory=lambda: secrets.token_hex(4))

    def encode_header(self, settings: Settings, part: int = 1, hpa: str = "") -> bytes:
        """Return the first line of a file. `hpa` is the key of the only recorded HPA, or empty for all HPAs."""
        return _encode_line(
            Header(
                format=FORMAT_V2,
                program=f"{PROGRAM} {__version__}",
                start=_format_time(self.start.wall_ns),
                began=self.start,
                settings=replace(settings, tolerance=_clamp(settings.tolerance)),
                sync_period_ns=round(self.sync_period_s * NANOSECONDS),
                run=self.run,
                part=part,
                hpa=hpa,
            )
        )

    def encode_sync(self, sync: SyncRecord) -> bytes:
        """Return the line for a sync. Raises `ValueError` if a string contains a lone surrogate."""
        observation = sync.observation
        scale = sync.observation.scale
        templates: dict[int, int] = {}
        requests: list[PodRequests] = []
        pods = []
        for pod in observation.pods:
            index = templates.setdefault(id(pod.requests), len(requests))
            if index == len(requests):
                requests.append(pod.requests)
            pods.append(RecordedPod(pod.name, pod.phase, index, pod.deleted, pod.started_ns, pod.ready, pod.owner))
        return _encode_line(
            Tick(
                t=round((sync.now.monotonic_ns - self.start.monotonic_ns) / NANOSECONDS, 6),
                time=_format_time(sync.now.wall_ns),
                hpa=sync.autoscaler.key,
                now=sync.now,
                concluded=sync.concluded,
                spec=_clamp_tolerances(sync.autoscaler.spec),
                scale=replace(scale, version="") if isinstance(scale, Scale) else scale,
                status=observation.status,
                history=sync.history,
                templates=tuple(requests),
                pods=tuple(pods),
                readings=observation.readings,
                overlapping=observation.overlapping,
                write=sync.write,
                blocked="" if sync.blocked is None else sync.blocked.reason,
                restored=sync.restored,
                scale_read_ns=observation.scale_read_ns,
                generation=sync.autoscaler.generation,
                extensions=observation.extensions,
                outcome=build_outcome(sync.result),
            )
        )


def build_outcome(result: SyncResult) -> Outcome | None:
    """Convert a sync's result to its recorded form, or return None if a timestamp is out of range."""
    status = status_without_messages(result.status)
    if status is None:
        return None
    events = (*result.events, *result.events_after_status)
    return Outcome(
        scaled_to=result.scaled_to,
        status=status,
        status_writes=int(result.status_changed),
        events=[(event.type, event.reason) for event in events],
    )


def status_without_messages(status: Status) -> dict[str, Any] | None:
    """Serialize a status without condition messages, or return None if a timestamp is out of range."""
    try:
        body = serialize_status(status)
    except ValueError:
        return None
    for condition in body.get("conditions", ()):
        condition.pop("message", None)
    return body


_ENCODER: Final = msgspec.json.Encoder()


def _encode_line(value: Header | Tick) -> bytes:
    return _ENCODER.encode(value) + b"\n"


def _format_time(wall_ns: int) -> str:
    try:
        return format_rfc3339_ms(wall_ns)
    except ValueError:
        return ""


def _clamp_tolerances(spec: Spec) -> Spec:
    """Replace infinite tolerances, which JSON cannot represent."""
    behavior = spec.behavior
    if behavior is None:
        return spec
    up = replace(behavior.scale_up, tolerance=_clamp(behavior.scale_up.tolerance))
    down = replace(behavior.scale_down, tolerance=_clamp(behavior.scale_down.tolerance))
    return replace(spec, behavior=replace(behavior, scale_up=up, scale_down=down))


def _clamp(tolerance: float | None) -> float | None:
    return None if tolerance is None else clamp_tolerance(tolerance)
