"""Warnings that involve several manifests: conflicting HPAs, and workloads that do not match their HPA."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

import msgspec

from controller.analysis.lint import names
from controller.analysis.lint.admission import Admission, is_autoscaler
from controller.analysis.lint.findings import LintWarning
from controller.analysis.lint.load import Document
from controller.analysis.lint.rules.metrics import effective_field
from controller.analysis.lint.rules.pod_template import Container, PodTemplate, parse_pod_template
from controller.analysis.lint.tree import Number, Path, find, get_string
from controller.analysis.lint.validate import SOURCES
from controller.api import quantity
from controller.api.spec import Gates

_REPLICAS: Final[Path] = ("spec", "replicas")
_DEFAULT_TOLERANCE: Final = 0.1
"""The default of --horizontal-pod-autoscaler-tolerance."""


def check_conflicts(admissions: Sequence[Admission]) -> list[list[LintWarning]]:
    """Return, for each HPA, warnings about earlier HPAs with the same name or scale target."""
    by_name: dict[tuple[str, str], Admission] = {}
    by_target: dict[tuple[str, ...], list[Admission]] = {}
    found: list[list[LintWarning]] = []
    for admission in admissions:
        metadata = admission.stored["metadata"]
        namespace, name = metadata.get("namespace", ""), metadata.get("name", "")
        reference = admission.stored["spec"]["scaleTargetRef"]
        group = reference.get("apiVersion", "").rpartition("/")[0]
        warnings: list[LintWarning] = []
        same_name = by_name.setdefault((namespace, name), admission) if name else admission
        same_target = by_target.setdefault((namespace, group, reference["kind"].lower(), reference["name"]), [])
        conflict = next((other for other in same_target if _same_kind(other, admission)), None)
        if same_name is not admission:
            warnings.append(
                LintWarning(
                    "same-name",
                    ("metadata", "name"),
                    f"this HPA overwrites the HPA of the same name at {_format_location(same_name)}; rename one",
                )
            )
        elif conflict is None:
            same_target.append(admission)
        elif reference["name"]:
            other = conflict.stored["metadata"].get("name", "")
            warnings.append(
                LintWarning(
                    "same-target",
                    ("spec", "scaleTargetRef"),
                    f"HPA {other} ({_format_location(conflict)}) scales the same {reference['kind']}, "
                    "so both will fail with AmbiguousSelector; merge their metrics into one HPA",
                )
            )
        found.append(warnings)
    return found


def _same_kind(first: Admission, other: Admission) -> bool:
    kinds = [admission.stored["spec"]["scaleTargetRef"]["kind"] for admission in (first, other)]
    return names.matches_kind(*kinds) or names.matches_kind(*reversed(kinds))


Workloads = dict[tuple[str, str, str], list[Document]]
"""Documents indexed by (API group, lowercase kind, name)."""


def index_workloads(documents: Iterable[Document]) -> Workloads:
    """Index the documents that could be scale targets."""
    found: Workloads = {}
    for document in documents:
        name = get_string(document.root, "metadata", "name")
        if name and not is_autoscaler(document):
            found.setdefault((document.group, document.kind.lower(), name), []).append(document)
    return found


def check_workload(admission: Admission, available: Workloads, gates: Gates) -> Iterator[LintWarning]:
    """Yield warnings about the HPA's scale target, if its manifest is part of the input."""
    workload = _find_target(admission, available)
    if workload is None:
        return
    replicas = find(workload.root, _REPLICAS)
    if replicas is not None and isinstance(replicas.value, Number):
        yield LintWarning(
            "replicas-set",
            _REPLICAS,
            f"every apply resets {_format_workload(workload)} to {replicas.value.text} replicas, overriding "
            f"HPA {_get_name(admission)}; remove spec.replicas",
            workload.file,
            replicas.line,
        )
    pods = parse_pod_template(workload)
    if pods is None or admission.errors:
        return
    for index, metric in enumerate(admission.stored["spec"]["metrics"]):
        if metric["type"] in ("Resource", "ContainerResource"):
            yield from _check_metric(_MetricContext(admission, workload, pods, gates, metric, index))


class _MetricContext(msgspec.Struct, frozen=True):
    """A resource metric with the pod template it applies to."""

    admission: Admission
    workload: Document
    pods: PodTemplate
    gates: Gates
    metric: dict[str, Any]
    index: int

    @property
    def path(self) -> Path:
        return ("spec", "metrics", self.index, SOURCES[self.metric["type"]])

    @property
    def source(self) -> dict[str, Any]:
        found: dict[str, Any] = self.metric[SOURCES[self.metric["type"]]]
        return found

    @property
    def resource(self) -> str:
        return str(self.source["name"])

    @property
    def container(self) -> str:
        """The container name, or "" if the metric covers the whole pod."""
        return str(self.source.get("container", ""))


def _check_metric(context: _MetricContext) -> Iterator[LintWarning]:
    pods = context.pods
    containers = [container for container in pods.running if context.container in ("", container.name)]
    if not containers:
        available = ", ".join(container.name for container in pods.running)
        yield LintWarning(
            "container-missing",
            (*context.path, "container"),
            f"{_format_workload(context.workload)} has no container {context.container} (found: {available}), so "
            "this metric will fail unless the container is injected; correct the name",
        )
        return
    if effective_field(context.metric) != "averageUtilization":
        return
    if not context.container and context.gates.pod_level_resources and pods.has_pod_level_requests():
        if not pods.has_request(context.resource):
            yield _warn_missing_request(
                context, containers[0], f"the pod template of {_format_workload(context.workload)}"
            )
        return
    missing = [container for container in containers if context.resource not in container.requests_nano]
    for container in missing:
        yield _warn_missing_request(
            context, container, f"container {container.name} of {_format_workload(context.workload)}"
        )
    if not missing:
        yield from _check_reachable(context, containers)


def _warn_missing_request(context: _MetricContext, container: Container, subject: str) -> LintWarning:
    return LintWarning(
        "request-missing",
        (*container.path, "resources", "requests"),
        f"{subject} has no {context.resource} request, so HPA {_get_name(context.admission)} "
        "cannot compute utilization; add a request unless a LimitRange sets a default",
        context.workload.file,
        container.line,
    )


def _check_reachable(context: _MetricContext, containers: list[Container]) -> Iterator[LintWarning]:
    """Warn if requests are zero, or if limits keep utilization below the scale-up threshold."""
    requested = sum(container.requests_nano[context.resource] for container in containers)
    target: Path = (*context.path, "target", "averageUtilization")
    if requested <= 0:
        yield LintWarning(
            "requests-zero",
            target,
            f"the pods of {_format_workload(context.workload)} request 0 {context.resource}, "
            "so utilization is undefined; raise the request or use an averageValue target",
        )
        return
    if not all(context.resource in container.limits_nano for container in containers):
        return
    limit = sum(container.limits_nano[context.resource] for container in containers)
    highest_percent = limit * 100 // requested
    percent: int = context.source["target"]["averageUtilization"]
    if highest_percent / percent <= 1 + _tolerance_up(context.admission, context.gates):
        yield LintWarning(
            "utilization-unreachable",
            target,
            f"the limits of {_format_workload(context.workload)} cap {context.resource} utilization at "
            f"{highest_percent}%, so a target of {percent}% plus tolerance never triggers a scale-up; "
            "lower the target or raise the limits",
        )


def _tolerance_up(admission: Admission, gates: Gates) -> float:
    rules = admission.stored["spec"].get("behavior", {}).get("scaleUp", {})
    if gates.configurable_tolerance and "tolerance" in rules:
        return quantity.parse(rules["tolerance"]).approximate()
    return _DEFAULT_TOLERANCE


def _find_target(admission: Admission, available: Workloads) -> Document | None:
    """Find the target's manifest in the HPA's namespace. An omitted namespace matches if it is unambiguous."""
    reference = admission.stored["spec"]["scaleTargetRef"]
    group = reference.get("apiVersion", "").rpartition("/")[0]
    namespace = admission.stored["metadata"].get("namespace", "")
    candidates = [
        document
        for document in available.get((group, reference["kind"].lower(), reference["name"]), [])
        if names.matches_kind(reference["kind"], document.kind)
    ]
    namespaces = [get_string(document.root, "metadata", "namespace") for document in candidates]
    if namespace in namespaces:
        return candidates[namespaces.index(namespace)]
    if not namespace:
        return candidates[0] if len(candidates) == 1 else None
    return candidates[namespaces.index("")] if "" in namespaces else None


def _format_workload(workload: Document) -> str:
    return f"{workload.kind} {get_string(workload.root, 'metadata', 'name')}"


def _get_name(admission: Admission) -> str:
    return str(admission.stored["metadata"].get("name", ""))


def _format_location(admission: Admission) -> str:
    return f"{admission.document.file}:{admission.document.line}"
