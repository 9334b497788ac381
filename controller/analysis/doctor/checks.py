"""Check HPAs against their scale targets, the metrics APIs and the controller's feature gates."""

from collections.abc import Callable, Iterator, Sequence

from controller.analysis.diagnosis.cause import INFLATING_CODES, suggest_safeguard
from controller.analysis.diagnosis.workload_rules import diagnose_workload
from controller.analysis.doctor.findings import Finding, format_hpas, format_target, problem, warning
from controller.analysis.doctor.snapshot import CheckedHPA, ClusterSnapshot, Target, TargetKey
from controller.analysis.doctor.sync_checks import (
    check_at_max,
    check_duplicate_controller,
    check_inactive,
    check_last_syncs,
    check_modes,
)
from controller.analysis.explain.remedies import UNAVAILABLE
from controller.api.metrics_apis import METRICS_APIS
from controller.api.selector_index import SelectorIndex
from controller.api.spec import (
    Autoscaler,
    ExternalMetric,
    Gates,
    ObjectMetric,
    Settings,
)


def run_checks(snapshot: ClusterSnapshot, wall_ns: int) -> tuple[Finding, ...]:
    """Run all checks at time `wall_ns`. Findings are sorted by severity, then by subject."""
    rules: tuple[Callable[[ClusterSnapshot], Iterator[Finding]], ...] = (
        _check_decoding,
        _check_shards,
        _check_shared_targets,
        _check_selectors,
        _check_targets,
        _check_causes,
        _check_replicas_field,
        _check_metrics_apis,
        _check_gates,
        _check_scale_from_zero,
        check_last_syncs,
        check_modes,
        check_duplicate_controller,
    )
    findings = [finding for rule in rules for finding in rule(snapshot)]
    overlapping = {item.about for item in findings if item.code == "selectors-overlap"}
    findings = [item for item in findings if item.code != "foreign-pods" or item.about not in overlapping]
    inflated = {item.about for item in findings if item.code in INFLATING_CODES}
    findings += (item for item in check_at_max(snapshot, wall_ns) if item.about not in inflated)
    api_errors = (*UNAVAILABLE, *snapshot.unavailable.values())
    reported: dict[str, tuple[str, ...]] = {
        key: api_errors for item in findings if item.code == "api-unavailable" for key in item.hpas
    }
    # An HPA with a specific problem needs no generic one. The empty string matches every cause.
    reported |= {item.about: ("",) for item in findings if item.severity == "problem"}
    findings += check_inactive(snapshot, reported)
    return tuple(sorted(findings, key=lambda item: (item.severity != "problem", item.about, item.code)))


def _check_decoding(snapshot: ClusterSnapshot) -> Iterator[Finding]:
    for hpa in snapshot.hpas:
        if hpa.problem is not None:
            yield problem(hpa, "not-understood", f"the HPA cannot be decoded: {hpa.problem}", "fix the invalid field")


def _check_shards(snapshot: ClusterSnapshot) -> Iterator[Finding]:
    if keys := snapshot.leaderless:
        text = f"a shard has no leader, so hpa-controller does not sync {format_hpas(keys)}"
        remedy = "check the shards' pods with `kubectl get pods -A -l hpa-controller.io/shard`"
        yield Finding("problem", "shard-no-leader", "hpa-controller", text, remedy, keys)


def _check_shared_targets(snapshot: ClusterSnapshot) -> Iterator[Finding]:
    by_target: dict[TargetKey, list[CheckedHPA]] = {}
    for hpa in snapshot.hpas:
        if hpa.problem is None:
            by_target.setdefault(hpa.target, []).append(hpa)
    for (_, kind, _, name), sharing in by_target.items():
        for hpa in sharing if len(sharing) > 1 else ():
            others = ", ".join(other.name for other in sharing if other is not hpa)
            text = f"{kind} {name} is also scaled by {others}, so these HPAs fail with AmbiguousSelector"
            yield problem(hpa, "same-target", text, "merge the metrics into one HPA and delete the others")


def _check_selectors(snapshot: ClusterSnapshot) -> Iterator[Finding]:
    """Report targets whose selectors match each other's pods, which `validateAndParseSelector` rejects."""
    index = SelectorIndex()
    by_key: dict[str, CheckedHPA] = {}
    for hpa in snapshot.hpas:
        target = snapshot.targets.get(hpa.target)
        if target is not None and target.selector is not None:
            by_key[hpa.key] = hpa
            index.register(hpa.namespace, hpa.name)
            index.store(hpa.namespace, hpa.name, target.selector)
    others: dict[str, dict[str, tuple[CheckedHPA, CheckedHPA]]] = {}
    for owner in by_key.values():
        labels = snapshot.targets[owner.target].labels
        for key in index.find_matching(owner.namespace, (labels,)) if labels else ():
            wide = by_key[key]
            if wide.target != owner.target:
                others.setdefault(wide.key, {}).setdefault(owner.key, (wide, owner))
                others.setdefault(owner.key, {}).setdefault(wide.key, (wide, owner))
    for key, pairs in others.items():
        hpa, (wide, owner) = by_key[key], next(iter(pairs.values()))
        row = (snapshot.rows or {}).get(key)
        autoscaler = Autoscaler(hpa.namespace, hpa.name, hpa.spec)
        if "owned-pods" in autoscaler.safeguards and row is not None and not row.error:
            continue
        text = (
            f"the selector of {format_target(wide)} (HPA {wide.name}) also matches the pods of "
            f"{format_target(owner)} (HPA {owner.name}), so both HPAs fail with AmbiguousSelector"
        )
        if len(pairs) > 1:
            text = (
                f"{format_target(hpa)} shares pods with the targets of {format_hpas(tuple(pairs))}, "
                "so these HPAs fail with AmbiguousSelector"
            )
        remedy = "add a unique label to each workload's selector and pods"
        yield problem(hpa, "selectors-overlap", text, remedy + suggest_safeguard(autoscaler, "owned-pods"))


def _check_targets(snapshot: ClusterSnapshot) -> Iterator[Finding]:
    for hpa in snapshot.hpas:
        target = snapshot.targets.get(hpa.target)
        if target is None or hpa.problem is not None:
            continue
        if target.scalable is False:
            text = f"{hpa.spec.target.kind} ({hpa.spec.target.api_version or 'v1'}) has no scale subresource"
            remedy = "correct apiVersion and kind in scaleTargetRef, or choose a scalable target"
            yield problem(hpa, "target-not-scalable", f"{text}, so every sync fails", remedy)
        elif target.exists is False:
            text = f"{format_target(hpa)} does not exist in namespace {hpa.namespace}, so every sync fails"
            yield problem(hpa, "target-missing", text, "create it, correct scaleTargetRef, or delete the HPA")


def _check_causes(snapshot: ClusterSnapshot) -> Iterator[Finding]:
    """Report the results of the rules that `explain` and `lint` also use."""
    settings = Settings(gates=snapshot.gates or Gates())
    for hpa in snapshot.hpas:
        if hpa.problem is not None:
            continue
        autoscaler = Autoscaler(hpa.namespace, hpa.name, hpa.spec, settings)
        # `_check_selectors` and `_check_shared_targets` describe an overlap in more detail.
        causes = [cause for cause in snapshot.causes.get(hpa.key, ()) if cause.code != "selectors-overlap"]
        # Only a sync shows whether a safeguard excluded the foreign pods.
        covered = {"foreign-pods", *(cause.code for cause in causes)} if hpa.key in snapshot.causes else set()
        workload = snapshot.targets.get(hpa.target, Target())
        causes += (cause for cause in diagnose_workload(autoscaler, workload) if cause.code not in covered)
        for cause in causes:
            yield Finding(cause.severity, cause.code, hpa.key, cause.text, cause.remedy)


def _check_replicas_field(snapshot: ClusterSnapshot) -> Iterator[Finding]:
    for hpa in snapshot.hpas:
        target = snapshot.targets.get(hpa.target)
        if target is not None and target.replicas_from:
            text = f"{target.replicas_from} sets spec.replicas on {format_target(hpa)}; each apply overrides the HPA"
            yield warning(hpa, "replicas-set", text, "remove spec.replicas from the manifest")


def _check_gates(snapshot: ClusterSnapshot) -> Iterator[Finding]:
    """Report HPAs that use a feature whose gate is disabled in the controller."""
    if snapshot.gates is None:
        return
    zero = [hpa.key for hpa in snapshot.hpas if hpa.spec.replicas_min == 0]
    if zero and not snapshot.gates.scale_to_zero:
        yield _build_gate_finding("HPAScaleToZero", "minReplicas: 0", zero)
    with_tolerance = [hpa.key for hpa in snapshot.hpas if _sets_tolerance(hpa)]
    if with_tolerance and not snapshot.gates.configurable_tolerance:
        yield _build_gate_finding("HPAConfigurableTolerance", "a custom tolerance", with_tolerance)


def _build_gate_finding(name: str, feature: str, keys: list[str]) -> Finding:
    text = f"{feature} is set on {format_hpas(keys)}, but this feature gate is disabled in the controller"
    remedy = f"run the controller with --feature-gates={name}=true"
    return Finding("problem", "gate-differs", name, text, remedy, tuple(keys))


def _sets_tolerance(hpa: CheckedHPA) -> bool:
    behavior = hpa.spec.behavior
    rules = () if behavior is None else (behavior.scale_up, behavior.scale_down)
    return any(direction.tolerance is not None for direction in rules)


def _check_scale_from_zero(snapshot: ClusterSnapshot) -> Iterator[Finding]:
    for hpa in snapshot.hpas:
        measured = any(isinstance(metric, ObjectMetric | ExternalMetric) for metric in hpa.spec.metrics)
        if hpa.spec.replicas_min == 0 and hpa.problem is None and not measured:
            text = "minReplicas is 0, but all metrics come from pods, so the target cannot scale up from zero"
            yield problem(hpa, "zero-without-signal", text, "add an Object or External metric, or set minReplicas: 1")


def _check_metrics_apis(snapshot: ClusterSnapshot) -> Iterator[Finding]:
    """Report each metrics API that HPAs need but that is missing or unavailable."""
    if snapshot.served is None:
        return
    for api in METRICS_APIS:
        if snapshot.from_apis is not None and api.family not in snapshot.from_apis:
            continue
        keys = tuple(
            hpa.key for hpa in snapshot.hpas if api.is_used_by(hpa.spec.metrics) and not api.is_reported_in(hpa.status)
        )
        if not keys:
            continue
        broken = {version: snapshot.unavailable[version] for version in api.versions if version in snapshot.unavailable}
        available = [version for version in api.versions if version in snapshot.served and version not in broken]
        if available:
            continue
        if broken:
            version, reason = next(iter(broken.items()))
            text = f"{version} is unavailable ({reason}); required by {format_hpas(keys)}"
            fix = "check the Service and pods behind the APIService"
            yield Finding("problem", "api-unavailable", api.group, text, fix, keys)
        else:
            text = f"this API is not installed; required by {format_hpas(keys)}"
            yield Finding("problem", "api-missing", api.group, text, api.provider, keys)


def list_required_api_versions(hpas: Sequence[CheckedHPA]) -> tuple[str, ...]:
    """Return the group/versions of the metrics APIs that these HPAs use."""
    return tuple(
        version
        for api in METRICS_APIS
        if any(api.is_used_by(hpa.spec.metrics) for hpa in hpas)
        for version in api.versions
    )
