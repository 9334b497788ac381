"""Recordings through the decision code, in virtual time."""

from typing import Any, Final

from controller.algorithm.decision import conclude, decide
from controller.algorithm.history import History
from controller.algorithm.result import Decision, SyncResult, Write, WriteFailed, Written
from controller.analysis.recording import format_v1 as form
from controller.analysis.recording.observations import RecordedPods, readings
from controller.api import selectors
from controller.api.codec.autoscalers import parse_spec, parse_status
from controller.api.codec.errors import DecodeError, convert_field
from controller.api.codec.status import serialize_status
from controller.api.gates import resolve_gates
from controller.api.observed import Observation, Scale, ScaleFailure
from controller.api.spec import Autoscaler, Settings
from controller.util.timestamps import NANOSECONDS, Now, format_rfc3339, parse_rfc3339

WRITE_ATTEMPTS: Final = 5
"""How often a scale write is tried when it conflicts (§13.1)."""


class Replay:
    """One recording's controller: feed it ticks in order."""

    def __init__(self, header: form.Header, settings: Settings | None = None, spec: object = None) -> None:
        """Start where the recording starts.

        `settings` and `spec` (JSON of an autoscaling/v2 spec) replace the recorded ones: what would have been decided?

        Raises:
            DecodeError: the header's HPA or start is malformed.
        """
        metadata = convert_field("hpa.metadata", _metadata, header.hpa.get("metadata"))
        self._spec_replaced = spec is not None
        self._autoscaler = Autoscaler(
            str(metadata.get("namespace") or "default"),
            str(metadata.get("name") or header.name),
            parse_spec(spec) if spec is not None else convert_field("hpa.spec", parse_spec, header.hpa.get("spec")),
            settings or settings_of(header.settings),
        )
        self._start_ns = convert_field("start", parse_rfc3339, header.start)
        self._status = convert_field("hpa.status", parse_status, header.hpa.get("status"))
        self._history = History()
        self._pods = RecordedPods(self._start_ns)

    def step(self, tick: form.Tick) -> tuple[form.Outcome, Decision]:
        """What is decided at a tick, and all of its reasons.

        Raises:
            DecodeError: a quantity, the time or the spec of the tick is malformed.
        """
        if tick.hpa_spec is not None and not self._spec_replaced:
            self._autoscaler = Autoscaler(
                self._autoscaler.namespace,
                self._autoscaler.name,
                convert_field("hpaSpec", parse_spec, tick.hpa_spec),
                self._autoscaler.settings,
            )
        self._pods.update(tick.pods or {})
        instant_ns = self._start_ns + tick.t * NANOSECONDS
        # A status holds times of this sync, so they have to be printable.
        convert_field("t", format_rfc3339, instant_ns)
        now = Now(instant_ns, instant_ns)
        observation = self._observe(tick)
        decision = decide(self._autoscaler, observation, self._history, now)
        write = _write(tick.scale.update_errors or []) if decision.rescales else None
        conclusion = conclude(self._autoscaler, self._status, decision, write, now)
        self._history, self._status = conclusion.history, conclusion.status
        return self._outcome(conclusion), decision

    def _observe(self, tick: form.Tick) -> Observation:
        if tick.scale.error is not None:
            return Observation(ScaleFailure(tick.scale.error), self._status)
        scale = Scale(tick.scale.spec, tick.scale.status, tick.scale.selector)
        try:
            pods = self._pods.matching(selectors.parse(scale.selector))
        except selectors.SelectorError:
            pods = ()
        answers = readings(self._autoscaler.metrics, tick.metrics, self._start_ns)
        return Observation(scale, self._status, pods, answers, (self._autoscaler.key,) if pods else ())

    def _outcome(self, conclusion: SyncResult) -> form.Outcome:
        events = (*conclusion.events, *conclusion.events_after_status)
        status = serialize_status(self._status)
        for condition in status.get("conditions", ()):
            condition.pop("message", None)
        return form.Outcome(
            scaled_to=conclusion.scaled_to,
            status=status,
            status_writes=int(conclusion.status_changed),
            events=[(event.type, event.reason) for event in events],
        )


def _metadata(value: Any) -> dict[str, Any]:
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise DecodeError(f"Expected `object`, got {value!r:.60}")
    return value


def settings_of(recorded: form.Settings) -> Settings:
    """The controller's settings as a recording states them; unknown gates are passed over."""
    return Settings(
        tolerance=recorded.tolerance,
        downscale_stabilization_ns=recorded.downscale_stabilization * NANOSECONDS,
        cpu_initialization_period_ns=recorded.cpu_initialization_period * NANOSECONDS,
        initial_readiness_delay_ns=recorded.initial_readiness_delay * NANOSECONDS,
        gates=resolve_gates("1.36", recorded.feature_gates or {}),
    )


def _write(errors: list[str]) -> Write:
    """What becomes of a scale write when successive attempts answer so (§13.1)."""
    for error in errors[:WRITE_ATTEMPTS]:
        if error != "conflict":
            return WriteFailed(error)
    return WriteFailed("conflict") if len(errors) >= WRITE_ATTEMPTS else Written()
