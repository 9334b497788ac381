"""Replay an `hpa-recording/1` file through the algorithm in virtual time."""

from typing import Any, Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.decision import conclude
from controller.algorithm.history import History
from controller.algorithm.result import Decision, Write, WriteFailed, Written
from controller.analysis.explain.changes import SyncInputs
from controller.analysis.recording import format_v1
from controller.analysis.recording.format_v2 import build_outcome
from controller.analysis.recording.observations import RecordedPods, build_readings
from controller.analysis.recording.variants import AS_RECORDED, Variant
from controller.api import selectors
from controller.api.codec.autoscalers import parse_spec, parse_status
from controller.api.codec.errors import DecodeError, convert_field, raises_decode_error
from controller.api.extensions import parse_extensions
from controller.api.gates import find_closest_version, resolve_gates
from controller.api.observed import Observation, Scale, ScaleFailure
from controller.api.spec import Autoscaler, Settings, Spec
from controller.util.timestamps import NANOSECONDS, Now, format_rfc3339, parse_rfc3339

WRITE_ATTEMPTS: Final = 5
"""The number of times upstream attempts a scale write that conflicts."""


class Replay:
    """The state of the recorded HPA. Call `step` for each tick, in order. It sets `inputs` and `write`."""

    inputs: SyncInputs
    write: Write | None

    def __init__(
        self,
        header: format_v1.Header,
        settings: Settings | None = None,
        spec: object = None,
        variant: Variant = AS_RECORDED,
    ) -> None:
        """Start a replay, optionally overriding the settings or the spec (autoscaling/v2 JSON).

        Raises:
            DecodeError: The header's HPA or start time is malformed.
        """
        metadata = convert_field("hpa.metadata", _parse_metadata, header.hpa.get("metadata"))
        self._has_spec_override = spec is not None
        self._autoscaler = Autoscaler(
            metadata.namespace or "default",
            metadata.name or header.name,
            parse_spec(spec) if spec is not None else convert_field("hpa.spec", parse_spec, header.hpa.get("spec")),
            settings or build_settings(header),
            metadata.generation or 0,
        )
        self._extensions = variant.get_extensions(parse_extensions(metadata.annotations or {}))
        self._set_spec(self._autoscaler.spec)
        self._start_ns = convert_field("start", parse_rfc3339, header.start)
        self._status = convert_field("hpa.status", parse_status, header.hpa.get("status"))
        self._history = History()
        self._pods = RecordedPods(self._start_ns)

    def step(self, tick: format_v1.Tick) -> tuple[format_v1.Outcome, Decision]:
        """Run one sync.

        Raises:
            DecodeError: The tick has a malformed quantity, time or spec.
        """
        if tick.hpa_spec is not None and not self._has_spec_override:
            self._set_spec(convert_field("hpaSpec", parse_spec, tick.hpa_spec))
        if tick.hpa_generation is not None:
            self._autoscaler = replace(self._autoscaler, generation=tick.hpa_generation)
        self._pods.update(tick.pods or {})
        now_ns = self._start_ns + tick.t * NANOSECONDS
        convert_field("t", format_rfc3339, now_ns)  # Reject a time that the status could not store.
        now = Now(now_ns, now_ns)
        self.inputs = SyncInputs(self._autoscaler, self._observe(tick), self._history, now)
        decision = self.inputs.decide()
        self.write = _simulate_write(tick.scale.update_errors or []) if decision.rescales else None
        result = conclude(self._autoscaler, self._status, decision, self.write, now)
        self._history, self._status = result.history, result.status
        outcome = build_outcome(result)
        if outcome is None:
            raise DecodeError("a timestamp is out of range", "hpa.status")
        return outcome, decision

    def _set_spec(self, spec: Spec) -> None:
        self._autoscaler = replace(self._autoscaler, spec=replace(spec, extensions=self._extensions))

    def _observe(self, tick: format_v1.Tick) -> Observation:
        if tick.scale.error is not None:
            return Observation(ScaleFailure(tick.scale.error), self._status)
        scale = Scale(tick.scale.spec, tick.scale.status, tick.scale.selector)
        try:
            pods = self._pods.matching(selectors.parse(scale.selector))
        except selectors.SelectorError:
            pods = ()
        readings = build_readings(self._autoscaler.metrics, tick.metrics, self._start_ns)
        return Observation(scale, self._status, pods, readings, (self._autoscaler.key,) if pods else ())


def build_settings(header: format_v1.Header) -> Settings:
    """Return the recorded controller's settings, including its Kubernetes version. Unknown gates are ignored."""
    recorded = header.settings
    return Settings(
        tolerance=recorded.tolerance,
        downscale_stabilization_ns=recorded.downscale_stabilization * NANOSECONDS,
        cpu_initialization_period_ns=recorded.cpu_initialization_period * NANOSECONDS,
        initial_readiness_delay_ns=recorded.initial_readiness_delay * NANOSECONDS,
        gates=resolve_gates(find_closest_version(header.kubernetes), recorded.feature_gates),
    )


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
