"""Rules about KEDA's ScaledObjects. KEDA creates the HPA and starts the first pod, so no HPA shows its faults."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from msgspec.structs import replace

from controller.api.observed import Scale
from controller.api.spec import Autoscaler, ExternalMetric, MetricSpec
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.ecosystem import KEDA
from controller.tools.diagnosis.finding import Finding, Severity
from controller.tools.diagnosis.reports import OtherAutoscaler, get_field, quote_event
from controller.tools.diagnosis.snapshot import Workload
from controller.tools.formatting import format_duration
from controller.tools.shell import kubectl
from controller.util.text import to_one_line
from controller.util.timestamps import NANOSECONDS

KIND: Final = "ScaledObject"

_SETUP_NS: Final = 120 * NANOSECONDS
_WARNING_AGE_MAX_NS: Final = 10 * 60 * NANOSECONDS
"""KEDA repeats the Event of a lasting fault, and client-go lets a repetition through every five minutes."""


def is_keda_metric(metric: MetricSpec) -> bool:
    """Return whether KEDA created a metric for one of its triggers."""
    selector = metric.metric.selector if isinstance(metric, ExternalMetric) else None
    return selector is not None and KEDA.source_keys[0] in dict(selector.match_labels)


def get_owner_name(metadata: Mapping[str, Any]) -> str:
    """Return the name of the ScaledObject that an HPA with this metadata belongs to, or ""."""
    owners = (item["name"] for item in get_field(metadata, "ownerReferences", list) if item.get("kind") == KIND)
    return str(next(owners, get_field(metadata, "labels", dict).get(KEDA.source_keys[0], "")))


def find_owner(workload: Workload) -> OtherAutoscaler | None:
    """Return the ScaledObject that the workload's HPA belongs to, or None if it has none or it was not read."""
    name = get_owner_name(workload.hpa_metadata or {})
    return next((item for item in workload.autoscalers if (item.kind, item.name) == (KIND, name)), None)


def is_idle(workload: Workload) -> bool:
    """Return whether KEDA holds a workload at zero replicas because no trigger is active."""
    owner = find_owner(workload)
    is_at_zero = isinstance(workload.scale, Scale) and not workload.scale.replicas
    return is_at_zero and owner is not None and owner.conditions.get("Active") == "False"


def check_owner(hpa: Autoscaler, workload: Workload, now_ns: int) -> Iterator[Finding]:
    """Report the faults of an HPA's ScaledObject. Its Events need no permission to read the object itself."""
    if name := get_owner_name(workload.hpa_metadata or {}):
        # KEDA has created the HPA, so the object has passed its check at least once.
        unread = OtherAutoscaler(
            KIND, name, namespace=hpa.namespace, conditions={"Ready": "True"}, warnings=workload.keda_warnings
        )
        yield from check_scaled_object(find_owner(workload) or unread, now_ns, has_hpa=True)


def check_without_hpa(without_hpa: Sequence[OtherAutoscaler], now_ns: int) -> Iterator[Finding]:
    """Report the ScaledObjects for which KEDA has created no HPA."""
    for item in without_hpa:
        for finding in check_scaled_object(item, now_ns, has_hpa=False):
            yield replace(finding, about=format_key(item))


def format_key(item: OtherAutoscaler) -> str:
    """Return the subject of a ScaledObject's findings. No HPA can have this key."""
    return f"{item.namespace}/scaledobject/{item.name}"


def check_scaled_object(item: OtherAutoscaler, now_ns: int, *, has_hpa: bool) -> Iterator[Finding]:
    """Quote what KEDA reports about a ScaledObject, or report that it says nothing."""
    subject = f"{KIND} {item.name}"
    if not has_hpa:
        subject += f" has no HPA for {to_one_line(' '.join(item.target))}, and"
    snippet = (kubectl("describe", f"scaledobject/{item.name}", f"--namespace={item.namespace}"),)
    reports = "; ".join((*item.faults, *_quote_warnings(item, now_ns)[-2:]))
    age_ns = now_ns - item.created_ns if item.created_ns else 0

    if reports and item.conditions.get("Paused") == "True":
        remedy = "if the pause is no longer needed, remove its autoscaling.keda.sh/paused annotations"
        severity: Severity = "problem" if _quote_warnings(item, now_ns) else "advice"
        yield Finding(Code.SCALED_OBJECT_FAILING, f"{subject} reports {reports}", remedy, severity, snippet=snippet)
    elif reports:
        remedy = "correct what KEDA reports; its Events and the log of keda-operator have the details"
        yield Finding(Code.SCALED_OBJECT_FAILING, f"{subject} reports {reports}", remedy, snippet=snippet)
    elif age_ns > _SETUP_NS and not (has_hpa and item.conditions):
        silence = "reports no fault" if item.conditions else f"has had no status for {format_duration(age_ns)}"
        remedy = "check that keda-operator runs and watches this namespace, and read its log"
        yield Finding(Code.SCALED_OBJECT_FAILING, f"{subject} {silence}", remedy, snippet=snippet)
    elif not has_hpa:
        remedy = "check again in two minutes; by then, a running keda-operator has created the HPA"
        yield Finding(Code.SCALED_OBJECT_FAILING, f"{subject} is still new", remedy, "advice")


def _quote_warnings(item: OtherAutoscaler, now_ns: int) -> list[str]:
    """Quote the recent Warning events, except those of an earlier object or of a check that has passed since."""
    since_ns = max(item.created_ns, now_ns - _WARNING_AGE_MAX_NS)
    is_ready = item.conditions.get("Ready") == "True"
    return [
        f"{quote_event(event)}, last seen {format_duration(max(0, now_ns - event.last_ns))} ago"
        for event in item.warnings
        if event.last_ns >= since_ns and not (is_ready and event.reason == "ScaledObjectCheckFailed")
    ]
