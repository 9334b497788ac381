"""Decode autoscaling/v2 HorizontalPodAutoscalers."""

import sys
from collections.abc import Callable
from typing import Any, TypeVar

import msgspec

from controller.api import quantity
from controller.api.codec import autoscaler_schemas as schemas
from controller.api.codec.errors import convert_field, convert_items, raises_decode_error
from controller.api.codec.objects import Identity
from controller.api.codec.schemas import SOURCE_KEYS, Camel, QuantityText, convert_selector, intern_value
from controller.api.spec import (
    DEFAULT_METRICS,
    DEFAULT_RULES_DOWN,
    DEFAULT_RULES_UP,
    Behavior,
    ContainerResourceMetric,
    ExternalMetric,
    MetricIdentifier,
    MetricSpec,
    ObjectMetric,
    PodsMetric,
    Policy,
    Reference,
    ResourceMetric,
    Rules,
    Spec,
    Target,
    UnknownMetric,
)
from controller.api.status import Condition, MetricStatus, Status
from controller.util.timestamps import ZERO_TIME_NS, parse_rfc3339

R = TypeVar("R")


@raises_decode_error
def parse_spec(body: Any) -> Spec:
    """Convert parsed JSON to a spec and apply the API server's defaults. Raises `DecodeError` if it is malformed."""
    return _convert_spec(msgspec.convert(body, schemas.Spec))


@raises_decode_error
def parse_status(body: Any) -> Status:
    """Convert parsed JSON, which may be None, to a status. Raises `DecodeError` if it is malformed."""
    return _convert_status(msgspec.convert(body or {}, schemas.Status))


def _convert_spec(raw: schemas.Spec) -> Spec:
    return Spec(
        target=_convert_reference(raw.scale_target_ref),
        replicas_max=raw.max_replicas,
        replicas_min=raw.min_replicas,
        metrics=intern_value(convert_items("metrics", _convert_metric, raw.metrics))
        if raw.metrics
        else DEFAULT_METRICS,
        behavior=None
        if raw.behavior is None
        else intern_value(convert_field("behavior", _convert_behavior, raw.behavior)),
    )


def _convert_metric(raw: schemas.Metric) -> MetricSpec:
    source = raw.source()
    if source is None:
        return UnknownMetric(raw.type)
    target = convert_field(f"{SOURCE_KEYS[raw.type]}.target", _convert_target, source.target)
    identifier = _convert_identifier(source.metric)
    match raw.type:
        case "Resource":
            return ResourceMetric(source.name, target)
        case "ContainerResource":
            return ContainerResourceMetric(source.name, source.container, target)
        case "Pods":
            return PodsMetric(identifier, target)
        case "Object":
            return ObjectMetric(identifier, _convert_reference(source.described_object or schemas.Reference()), target)
        case _:
            return ExternalMetric(identifier, target)


def _convert_target(raw: schemas.Target | None) -> Target:
    if raw is None:
        return Target()
    return Target(
        raw.type or "",
        _convert_quantity("value", quantity.milli, raw.value),
        _convert_quantity("averageValue", quantity.milli, raw.average_value),
        raw.average_utilization,
    )


def _convert_quantity(field: str, convert: Callable[[str], R], raw: QuantityText | None) -> R | None:
    return None if raw is None else convert_field(field, convert, str(raw))


def _convert_reference(raw: schemas.Reference) -> Reference:
    return Reference(*map(sys.intern, (raw.kind, raw.name, raw.api_version or "")))


def _convert_identifier(raw: schemas.Identifier | None) -> MetricIdentifier:
    if raw is None:
        return MetricIdentifier("")
    return MetricIdentifier(raw.name, None if raw.selector is None else convert_selector(raw.selector))


def _convert_behavior(raw: schemas.Behavior) -> Behavior:
    return Behavior(
        convert_field("scaleUp", lambda rules: _convert_rules(rules, DEFAULT_RULES_UP), raw.scale_up),
        convert_field("scaleDown", lambda rules: _convert_rules(rules, DEFAULT_RULES_DOWN), raw.scale_down),
    )


def _convert_rules(raw: schemas.Rules | None, default: Rules) -> Rules:
    if raw is None:
        return default
    window_s = raw.stabilization_window_seconds
    policies = raw.policies
    return Rules(
        default.window_s if window_s is None else window_s,
        default.policies
        if policies is None
        else tuple(Policy(policy.type, policy.value, policy.period_seconds) for policy in policies),
        default.select if raw.select_policy is None else raw.select_policy,
        _convert_quantity("tolerance", lambda text: quantity.parse(text).approximate(), raw.tolerance),
    )


def _convert_status(raw: schemas.Status) -> Status:
    return Status(
        replicas_current=raw.current_replicas or 0,
        replicas_desired=raw.desired_replicas or 0,
        last_scale_ns=convert_field("lastScaleTime", parse_rfc3339, raw.last_scale_time)
        if raw.last_scale_time
        else None,
        metrics=convert_items("currentMetrics", _convert_metric_status, raw.current_metrics or ()),
        conditions=convert_items("conditions", _convert_condition, raw.conditions or ()),
        observed_generation=raw.observed_generation,
    )


def _convert_condition(raw: schemas.Condition) -> Condition:
    changed = raw.last_transition_time
    changed_ns = convert_field("lastTransitionTime", parse_rfc3339, changed) if changed else ZERO_TIME_NS
    # Thousands of HPAs share the same few strings.
    type_, status, reason, message = map(sys.intern, (raw.type, raw.status, raw.reason, raw.message))
    return Condition(type_, status, reason, message, changed_ns, raw.observed_generation)


def _convert_metric_status(raw: schemas.Metric) -> MetricStatus:
    source = raw.source()
    if source is None:
        return MetricStatus(raw.type)
    current, path = source.current or schemas.Target(), f"{SOURCE_KEYS[raw.type]}.current"
    return MetricStatus(
        type=sys.intern(raw.type),
        resource=sys.intern(source.name),
        container=sys.intern(source.container),
        metric=None if source.metric is None else intern_value(_convert_identifier(source.metric)),
        described=None if source.described_object is None else _convert_reference(source.described_object),
        value=_convert_quantity(f"{path}.value", quantity.parse, current.value),
        average_value=_convert_quantity(f"{path}.averageValue", quantity.parse, current.average_value),
        average_utilization=current.average_utilization,
    )


class _Object(Camel):
    metadata: dict[str, msgspec.Raw]
    spec: msgspec.Raw = msgspec.Raw(b"{}")
    status: msgspec.Raw = msgspec.Raw(b"null")


class _ManagedFields(Camel):
    manager: str = ""
    time: str = ""
    subresource: str = ""


_OBJECT = msgspec.json.Decoder(_Object)
_MANAGED_FIELDS = msgspec.json.Decoder(list[_ManagedFields] | None)
_IDENTITY = msgspec.json.Decoder(Identity)
_decode_spec = raises_decode_error(msgspec.json.Decoder(schemas.Spec).decode)
_decode_status = raises_decode_error(msgspec.json.Decoder(schemas.Status | None).decode)


class EncodedAutoscaler(msgspec.Struct, frozen=True, gc=False):
    """An HPA whose spec and status are still raw JSON, so that even a malformed HPA can be identified.

    Attributes:
        metadata: The metadata JSON without managedFields, to send back unchanged in status writes.
        status_writes: The manager and RFC 3339 time of each managedFields entry for the status subresource.
    """

    identity: Identity
    metadata: bytes
    status_writes: tuple[tuple[str, str], ...]
    spec: msgspec.Raw
    status: msgspec.Raw

    @raises_decode_error
    def decode(self, spec: Spec | None = None) -> tuple[Spec, Status]:
        """Decode the status, and the spec unless it is passed in. Raises `DecodeError` if either is malformed."""
        if spec is None:
            spec = convert_field("spec", _convert_spec, convert_field("spec", _decode_spec, self.spec))
        status = convert_field(
            "status", _convert_status, convert_field("status", _decode_status, self.status) or schemas.Status()
        )
        return spec, status


@raises_decode_error
def decode_autoscaler(body: bytes) -> EncodedAutoscaler:
    """Decode an HPA's metadata. Raises `DecodeError` unless the body is an object with a name."""
    hpa = _OBJECT.decode(body)
    managed = hpa.metadata.pop("managedFields", None)
    metadata = msgspec.json.encode(hpa.metadata)
    return EncodedAutoscaler(_IDENTITY.decode(metadata), metadata, _decode_status_writes(managed), hpa.spec, hpa.status)


def _decode_status_writes(managed: msgspec.Raw | None) -> tuple[tuple[str, str], ...]:
    """Return the status managers. Malformed managedFields are ignored so that they cannot stop scaling."""
    try:
        entries = _MANAGED_FIELDS.decode(managed) if managed is not None else None
    except msgspec.MsgspecError:
        return ()
    return tuple((sys.intern(entry.manager), entry.time) for entry in entries or () if entry.subresource == "status")
