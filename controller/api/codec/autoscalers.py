"""Decode autoscaling/v2 HorizontalPodAutoscalers, and serialize their status."""

from collections.abc import Callable
from typing import Any, TypeVar

import msgspec

from controller.api import quantity
from controller.api.codec.errors import convert_field, convert_items, raises_decode_error
from controller.api.codec.objects import Identity
from controller.api.codec.schemas import (
    SOURCE_KEYS,
    Camel,
    Int32,
    QuantityText,
    SelectorSchema,
    convert_selector,
    intern_value,
)
from controller.api.selectors import LabelSelector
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
from controller.util.text import intern
from controller.util.timestamps import ZERO_TIME_NS, format_rfc3339, parse_rfc3339

R = TypeVar("R")


class _Identifier(Camel):
    """A MetricIdentifier."""

    name: str = ""
    selector: SelectorSchema | None = None


class _Reference(Camel):
    """A CrossVersionObjectReference."""

    kind: str = ""
    name: str = ""
    api_version: str | None = None


class _Target(Camel):
    """A MetricTarget of a spec, or a MetricValueStatus."""

    type: str | None = None
    value: QuantityText | None = None
    average_value: QuantityText | None = None
    average_utilization: Int32 | None = None


class _Source(Camel):
    """The union of all metric source fields. A spec sets `target` and a status sets `current`."""

    name: str = ""
    container: str = ""
    metric: _Identifier | None = None
    described_object: _Reference | None = None
    target: _Target | None = None
    current: _Target | None = None


class _Metric(Camel):
    """A MetricSpec, or a MetricStatus."""

    type: str = ""
    resource: _Source | None = None
    container_resource: _Source | None = None
    pods: _Source | None = None
    object: _Source | None = None
    external: _Source | None = None

    def source(self) -> _Source | None:
        """Return the source that `type` selects, or None if it is absent or the type is unknown."""
        match self.type:
            case "Resource":
                return self.resource
            case "ContainerResource":
                return self.container_resource
            case "Pods":
                return self.pods
            case "Object":
                return self.object
            case "External":
                return self.external
            case _:
                return None


class _Policy(Camel):
    """An HPAScalingPolicy."""

    type: str = ""
    value: Int32 = 0
    period_seconds: Int32 = 0


class _Rules(Camel):
    """HPAScalingRules, before defaulting."""

    stabilization_window_seconds: Int32 | None = None
    select_policy: str | None = None
    policies: list[_Policy] | None = None
    tolerance: QuantityText | None = None


class _Behavior(Camel):
    """A HorizontalPodAutoscalerBehavior."""

    scale_up: _Rules | None = None
    scale_down: _Rules | None = None


class _Spec(Camel):
    """A HorizontalPodAutoscalerSpec."""

    scale_target_ref: _Reference
    max_replicas: Int32
    min_replicas: Int32 | None = None
    metrics: list[_Metric] | None = None
    behavior: _Behavior | None = None


class _Condition(Camel):
    """A HorizontalPodAutoscalerCondition."""

    type: str
    status: str
    last_transition_time: str | None = None
    reason: str = ""
    message: str = ""
    observed_generation: int | None = None


class _Status(Camel):
    """A HorizontalPodAutoscalerStatus."""

    observed_generation: int | None = None
    last_scale_time: str | None = None
    current_replicas: Int32 | None = None
    desired_replicas: Int32 | None = None
    current_metrics: list[_Metric] | None = None
    conditions: list[_Condition] | None = None


@raises_decode_error
def parse_spec(body: Any) -> Spec:
    """Convert parsed JSON to a spec and apply the API server's defaults. Raises `DecodeError` if it is malformed."""
    return _convert_spec(msgspec.convert(body, _Spec))


@raises_decode_error
def parse_status(body: Any) -> Status:
    """Convert parsed JSON, which may be None, to a status. Raises `DecodeError` if it is malformed."""
    return _convert_status(msgspec.convert(body or {}, _Status))


def _convert_spec(raw: _Spec) -> Spec:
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


def _convert_metric(raw: _Metric) -> MetricSpec:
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
            return ObjectMetric(identifier, _convert_reference(source.described_object or _Reference()), target)
        case _:
            return ExternalMetric(identifier, target)


def _convert_target(raw: _Target | None) -> Target:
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


def _convert_reference(raw: _Reference) -> Reference:
    return Reference(*map(intern, (raw.kind, raw.name, raw.api_version or "")))


def _convert_identifier(raw: _Identifier | None) -> MetricIdentifier:
    if raw is None:
        return MetricIdentifier("")
    return MetricIdentifier(raw.name, None if raw.selector is None else convert_selector(raw.selector))


def _convert_behavior(raw: _Behavior) -> Behavior:
    return Behavior(
        convert_field("scaleUp", lambda rules: _convert_rules(rules, DEFAULT_RULES_UP), raw.scale_up),
        convert_field("scaleDown", lambda rules: _convert_rules(rules, DEFAULT_RULES_DOWN), raw.scale_down),
    )


def _convert_rules(raw: _Rules | None, default: Rules) -> Rules:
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


def _convert_status(raw: _Status) -> Status:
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


def _convert_condition(raw: _Condition) -> Condition:
    changed = raw.last_transition_time
    changed_ns = convert_field("lastTransitionTime", parse_rfc3339, changed) if changed else ZERO_TIME_NS
    # Thousands of HPAs share the same few strings.
    type_, status, reason, message = map(intern, (raw.type, raw.status, raw.reason, raw.message))
    return Condition(type_, status, reason, message, changed_ns, raw.observed_generation)


def _convert_metric_status(raw: _Metric) -> MetricStatus:
    source = raw.source()
    if source is None:
        return MetricStatus(raw.type)
    current = source.current or _Target()
    path = f"{SOURCE_KEYS[raw.type]}.current"
    return MetricStatus(
        type=intern(raw.type),
        resource=intern(source.name),
        container=intern(source.container),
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
_decode_spec = raises_decode_error(msgspec.json.Decoder(_Spec).decode)
_decode_status = raises_decode_error(msgspec.json.Decoder(_Status | None).decode)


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
            "status", _convert_status, convert_field("status", _decode_status, self.status) or _Status()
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
    return tuple((intern(entry.manager), entry.time) for entry in entries or () if entry.subresource == "status")


def serialize_status(status: Status) -> dict[str, Any]:
    """Convert a status to a JSON-ready dict, omitting the same empty fields as Go does."""
    body: dict[str, Any] = {}
    if status.observed_generation is not None:
        body["observedGeneration"] = status.observed_generation
    if status.last_scale_ns is not None:
        body["lastScaleTime"] = format_rfc3339(status.last_scale_ns)
    if status.replicas_current:
        body["currentReplicas"] = status.replicas_current
    body["desiredReplicas"] = status.replicas_desired
    body["currentMetrics"] = [serialize_metric_status(metric) for metric in status.metrics] or None
    if status.conditions:
        body["conditions"] = [_serialize_condition(condition) for condition in status.conditions]
    return body


def _serialize_condition(condition: Condition) -> dict[str, Any]:
    body: dict[str, Any] = {"type": condition.type, "status": condition.status}
    body["lastTransitionTime"] = None if condition.changed_ns == ZERO_TIME_NS else format_rfc3339(condition.changed_ns)
    if condition.reason:
        body["reason"] = condition.reason
    if condition.message:
        body["message"] = condition.message
    if condition.observed_generation is not None:
        body["observedGeneration"] = condition.observed_generation
    return body


def serialize_metric_status(status: MetricStatus) -> dict[str, Any]:
    """Convert an entry of `status.currentMetrics` to a JSON-ready dict."""
    if status.type not in SOURCE_KEYS:
        return {"type": status.type}
    current: dict[str, Any] = {}
    if status.value is not None:
        current["value"] = str(status.value)
    if status.average_value is not None:
        current["averageValue"] = str(status.average_value)
    if status.average_utilization is not None:
        current["averageUtilization"] = status.average_utilization
    source: dict[str, Any] = {}
    if status.type in ("Resource", "ContainerResource"):
        source["name"] = status.resource
    if status.metric is not None:
        source["metric"] = _serialize_identifier(status.metric)
    source["current"] = current
    if status.type == "ContainerResource":
        source["container"] = status.container
    if status.described is not None:
        source["describedObject"] = serialize_reference(status.described)
    return {"type": status.type, SOURCE_KEYS[status.type]: source}


def serialize_reference(reference: Reference) -> dict[str, Any]:
    """Convert a CrossVersionObjectReference to a JSON-ready dict."""
    body = {"kind": reference.kind, "name": reference.name}
    if reference.api_version:
        body["apiVersion"] = reference.api_version
    return body


def _serialize_identifier(identifier: MetricIdentifier) -> dict[str, Any]:
    body: dict[str, Any] = {"name": identifier.name}
    if identifier.selector is not None:
        body["selector"] = _serialize_selector(identifier.selector)
    return body


def _serialize_selector(selector: LabelSelector) -> dict[str, Any]:
    body: dict[str, Any] = {}
    if selector.match_labels:
        body["matchLabels"] = dict(selector.match_labels)
    if selector.match_expressions:
        body["matchExpressions"] = [
            {"key": entry.key, "operator": entry.operator} | ({"values": list(entry.values)} if entry.values else {})
            for entry in selector.match_expressions
        ]
    return body
