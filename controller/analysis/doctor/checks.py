"""Check HPAs against their scale targets, the metrics APIs and the controller's feature gates."""

from collections.abc import Callable, Iterator

from controller.analysis.doctor.api_checks import metrics_apis
from controller.analysis.doctor.facts import CheckedHPA, Facts, TargetKey, lacking
from controller.analysis.doctor.findings import Finding, advice, counted, plural, problem, target_of
from controller.analysis.doctor.sync_checks import held_back, inactive, of_controller, pinned, twins
from controller.analysis.explain.remedies import UNAVAILABLE
from controller.api.selector_index import SelectorIndex
from controller.api.spec import ContainerResourceMetric, ExternalMetric, ObjectMetric, ResourceMetric


def checked(facts: Facts, wall_ns: int) -> tuple[Finding, ...]:
    """Run all checks at time `wall_ns`. Findings are sorted by severity, then by subject."""
    rules: tuple[Callable[[Facts], Iterator[Finding]], ...] = (
        _incomprehensible,
        _shared_targets,
        _overlapping,
        _targets,
        _requests,
        _replicas_set,
        metrics_apis,
        _gates,
        _zero,
        of_controller,
        held_back,
        twins,
    )
    found = [finding for rule in rules for finding in rule(facts)]
    found += pinned(facts, wall_ns)
    said = (*UNAVAILABLE, *facts.unavailable.values())
    told: dict[str, tuple[str, ...]] = {key: said for one in found if one.code == "api-unavailable" for key in one.hpas}
    # An HPA with a specific problem needs no generic one. The empty string matches every cause.
    told |= {one.about: ("",) for one in found if one.severity == "problem"}
    found += inactive(facts, told)
    return tuple(sorted(found, key=lambda one: (one.severity != "problem", one.about, one.code)))


def _incomprehensible(facts: Facts) -> Iterator[Finding]:
    for one in facts.patients:
        if one.problem is not None:
            yield problem(one, "not-understood", f"the HPA cannot be decoded: {one.problem}", "correct that field")


def _shared_targets(facts: Facts) -> Iterator[Finding]:
    by_target: dict[TargetKey, list[CheckedHPA]] = {}
    for one in facts.patients:
        if one.problem is None:
            by_target.setdefault(one.target, []).append(one)
    for (_, kind, _, name), sharing in by_target.items():
        for one in sharing if len(sharing) > 1 else ():
            others = ", ".join(other.name for other in sharing if other is not one)
            text = f"{kind} {name} is also scaled by {others}, so these HPAs fail with AmbiguousSelector"
            yield problem(one, "same-target", text, "merge the metrics into one HPA and delete the others")


def _overlapping(facts: Facts) -> Iterator[Finding]:
    """Report targets whose selectors match each other's pods, which `validateAndParseSelector` rejects."""
    rivals = SelectorIndex()
    by_key: dict[str, CheckedHPA] = {}
    for one in facts.patients:
        target = facts.targets.get(one.target)
        if target is not None and target.selector is not None:
            by_key[one.key] = one
            rivals.register(one.namespace, one.name)
            rivals.store(one.namespace, one.name, target.selector)
    others: dict[str, dict[str, tuple[CheckedHPA, CheckedHPA]]] = {}
    for owner in by_key.values():
        labels = facts.targets[owner.target].labels
        for key in rivals.find_matching(owner.namespace, (labels,)) if labels else ():
            wide = by_key[key]
            if wide.target != owner.target:
                others.setdefault(wide.key, {}).setdefault(owner.key, (wide, owner))
                others.setdefault(owner.key, {}).setdefault(wide.key, (wide, owner))
    for key, pairs in others.items():
        one, (wide, owner) = by_key[key], next(iter(pairs.values()))
        text = (
            f"the selector of {target_of(wide)} (HPA {wide.name}) also matches the pods of "
            f"{target_of(owner)} (HPA {owner.name}), so both HPAs fail with AmbiguousSelector"
        )
        if len(pairs) > 1:
            text = (
                f"{target_of(one)} shares pods with the targets of {counted(tuple(pairs))}, "
                "so these HPAs fail with AmbiguousSelector"
            )
        yield problem(one, "selectors-overlap", text, "add a unique label to each workload's selector and pods")


def _targets(facts: Facts) -> Iterator[Finding]:
    for one in facts.patients:
        target = facts.targets.get(one.target)
        if target is None or one.problem is not None:
            continue
        if target.scalable is False:
            text = f"{one.spec.target.kind} ({one.spec.target.api_version or 'v1'}) has no scale subresource"
            remedy = "correct apiVersion and kind in scaleTargetRef, or choose a scalable target"
            yield problem(one, "target-not-scalable", f"{text}, so every sync fails", remedy)
        elif target.exists is False:
            text = f"{target_of(one)} does not exist in namespace {one.namespace}, so every sync fails"
            yield problem(one, "target-missing", text, "create it, correct scaleTargetRef, or delete the HPA")


def _requests(facts: Facts) -> Iterator[Finding]:
    for one in facts.patients:
        target = facts.targets.get(one.target)
        if target is None or target.requests is None:
            continue
        for metric in one.spec.metrics:
            if not isinstance(metric, ResourceMetric | ContainerResourceMetric):
                continue
            container = metric.container if isinstance(metric, ContainerResourceMetric) else ""
            sidecars = (every for every in target.requests.init_containers if every.restartable)
            names = {every.name for every in (*target.requests.containers, *sidecars)}
            if container and container not in names:
                text = f"{target_of(one)} has no container {container}, so its {metric.name} metric fails"
                yield problem(one, "container-missing", text, f"use one of: {', '.join(sorted(names))}")
            elif metric.target.average_utilization is not None and metric.target.average_value_milli is None:
                without = lacking(target.requests, metric.name, container)
                if without:
                    text = (
                        f"{plural('container', len(without))} {', '.join(without)} of {target_of(one)} "
                        f"{'has' if len(without) == 1 else 'have'} no {metric.name} request, "
                        "so utilization cannot be computed"
                    )
                    remedy = f"set resources.requests.{metric.name}, or use an averageValue target"
                    yield problem(one, "request-missing", text, remedy)


def _replicas_set(facts: Facts) -> Iterator[Finding]:
    for one in facts.patients:
        target = facts.targets.get(one.target)
        if target is not None and target.replicas_from:
            text = f"{target.replicas_from} sets spec.replicas on {target_of(one)}; each apply overrides the HPA"
            yield advice(one, "replicas-set", text, "remove spec.replicas from the manifest")


def _gates(facts: Facts) -> Iterator[Finding]:
    """Report HPAs that use a feature whose gate is disabled in the controller."""
    if facts.gates is None:
        return
    zero = [one.key for one in facts.patients if one.spec.replicas_min == 0]
    if zero and not facts.gates.scale_to_zero:
        yield _gate("HPAScaleToZero", "minReplicas: 0", zero)
    tolerant = [one.key for one in facts.patients if _sets_tolerance(one)]
    if tolerant and not facts.gates.configurable_tolerance:
        yield _gate("HPAConfigurableTolerance", "a custom tolerance", tolerant)


def _gate(name: str, seen: str, keys: list[str]) -> Finding:
    text = f"{seen} is set on {counted(keys)}, but this feature gate is disabled in the controller"
    remedy = f"run the controller with --feature-gates={name}=true"
    return Finding("problem", "gate-differs", name, text, remedy, tuple(keys))


def _sets_tolerance(one: CheckedHPA) -> bool:
    behavior = one.spec.behavior
    rules = () if behavior is None else (behavior.scale_up, behavior.scale_down)
    return any(direction.tolerance is not None for direction in rules)


def _zero(facts: Facts) -> Iterator[Finding]:
    for one in facts.patients:
        measured = any(isinstance(metric, ObjectMetric | ExternalMetric) for metric in one.spec.metrics)
        if one.spec.replicas_min == 0 and one.problem is None and not measured:
            text = "minReplicas is 0, but all metrics come from pods, so the target cannot scale up from zero"
            yield problem(one, "zero-without-signal", text, "add an Object or External metric, or set minReplicas: 1")
