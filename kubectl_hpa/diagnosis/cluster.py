"""Rules about a set of HPAs: conflicts between them, the metrics APIs, and the state of the controller."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from controller.api import conditions
from controller.api.annotations import get_queries
from controller.api.display import resource_name
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import ReadFailure, Scale
from controller.api.requirements import find_disabled_features
from controller.api.selector_index import SelectorIndex
from controller.api.spec import Autoscaler, Gates
from controller.recorder.rows import Row
from controller.util.text import format_count, plural
from controller.util.timestamps import NANOSECONDS
from controller.util.version import PROGRAM
from kubectl_hpa.diagnosis.codes import Code, Link, Trait
from kubectl_hpa.diagnosis.finding import Finding, format_target, suggest_safeguard
from kubectl_hpa.diagnosis.metrics_apis import explain_api_error, suggest_fix, unwrap_error
from kubectl_hpa.diagnosis.pods import is_starting
from kubectl_hpa.diagnosis.remedies import CHOOSE_ONE_CONTROLLER, DISABLE_BUILT_IN, Remedy
from kubectl_hpa.diagnosis.snapshot import (
    UNKNOWN_WORKLOAD,
    DecidedSync,
    ServedApis,
    TargetKey,
    Workload,
    get_target_key,
)
from kubectl_hpa.text.formatting import format_duration
from kubectl_hpa.text.shell import kubectl

Hpas = Sequence[HorizontalPodAutoscaler]

_PINNED_NS: Final = 15 * 60 * NANOSECONDS
"""The time at maxReplicas after which an HPA is reported."""
_STALE_S: Final = 300.0
_CONTROLLER: Final = "hpa-controller"
"""The subject of findings about the controller itself."""
_TARGET_REASONS: Final = ("FailedGetScale", "InvalidSelector", "AmbiguousSelector")
_NO_SAMPLES: Final = re.compile("no metrics returned|did not receive metrics")
"""Upstream's errors for pods that have no samples."""
_NAMES_SHOWN: Final = 5
_SELECTOR: Final = ("spec", "selector")


def check_rejected(rejected: Hpas) -> Iterator[Finding]:
    """Report HPAs that the controller cannot decode, or that are beyond its limits."""
    for hpa in rejected:
        if hpa.exceeds_limit:
            text = f"hpa-controller does not scale this HPA: {hpa.problem}"
            yield Finding(Code.LIMIT_EXCEEDED, text, "", path=("spec",), about=hpa.key)
        else:
            text = f"the HPA cannot be decoded: {hpa.problem}"
            yield Finding(Code.NOT_UNDERSTOOD, text, "fix the invalid field", about=hpa.key)


def check_shared_targets(hpas: Hpas, locations: Mapping[str, str]) -> Iterator[Finding]:
    """Report HPAs with the same scale target. The field at fault is in each HPA after the first."""
    by_target: defaultdict[TargetKey, list[HorizontalPodAutoscaler]] = defaultdict(list)
    for hpa in hpas:
        if hpa.spec.target.name:
            by_target[get_target_key(hpa)].append(hpa)
    for sharing in by_target.values():
        for index, hpa in enumerate(sharing if len(sharing) > 1 else ()):
            others = [_locate(item.name, locations.get(item.key)) for item in sharing[:_NAMES_SHOWN] if item is not hpa]
            more = " and others" if len(others) < len(sharing) - 1 else ""
            yield Finding(
                Code.SAME_TARGET,
                f"{format_target(hpa.spec.target)} is also scaled by HPA {', '.join(others)}{more}, "
                "so these HPAs fail with AmbiguousSelector",
                "merge the metrics into one HPA and delete the others",
                path=("spec", "scaleTargetRef") if index else (),
                about=hpa.key,
            )


def check_selectors(
    hpas: Hpas, workloads: Mapping[TargetKey, Workload], rows: Mapping[str, Row] | None = None
) -> Iterator[Finding]:
    """Report selectors that match the pod template of another workload.

    If that workload has an HPA too, upstream's `validateAndParseSelector` stops both HPAs.
    """
    index = SelectorIndex()
    by_key = {}
    by_target = {}
    for hpa in hpas:
        target = workloads.get(get_target_key(hpa))
        if target is not None and target.selector is not None:
            by_key[hpa.key] = by_target[get_target_key(hpa)] = hpa
            index.register(hpa.namespace, hpa.name)
            index.store(hpa.namespace, hpa.name, target.selector)
    overlaps: defaultdict[str, dict[str, str]] = defaultdict(dict)
    too_wide = set()
    for key, other in workloads.items():
        _, kind, namespace, name = key
        for wide in map(by_key.__getitem__, index.find_matching(namespace, (other.labels,)) if other.labels else ()):
            if get_target_key(wide) == key:
                continue
            count = f"{other.scale.replicas} " if isinstance(other.scale, Scale) and other.scale.replicas > 1 else ""
            text = (
                f"the selector of {format_target(wide.spec.target)} also matches the {count}pods of "
                f"{_locate(f'{kind} {name}', other.location)}"
            )
            if (owner := by_target.get(key)) is None:
                text += f", so HPA {wide.name} counts them as its own"
                yield _report_selector(Code.FOREIGN_PODS, wide, text, is_too_wide=True)
            else:
                text += f", so the HPAs {wide.name} and {owner.name} fail with AmbiguousSelector"
                overlaps[wide.key][owner.key] = overlaps[owner.key][wide.key] = text
                too_wide.add(wide.key)
    for hpa_key, others in overlaps.items():
        hpa = by_key[hpa_key]
        row = (rows or {}).get(hpa_key)
        text = next(iter(others.values()))
        if "owned-pods" in (hpa.spec.extensions.safeguards or ()) and row is not None and not row.error:
            continue
        if len(others) > 1:
            text += f"; in all, this HPA shares pods with {format_count('HPA', others)}"
        yield _report_selector(Code.SELECTORS_OVERLAP, hpa, text, is_too_wide=hpa_key in too_wide)


def _report_selector(code: Code, hpa: HorizontalPodAutoscaler, text: str, *, is_too_wide: bool) -> Finding:
    remedy = "add a unique label to each workload's selector and pod template, and recreate the workload"
    remedy += suggest_safeguard(Autoscaler(hpa.namespace, hpa.name, hpa.spec), "owned-pods")
    return Finding(code, text, remedy, path=_SELECTOR if is_too_wide else (), is_in_target=True, about=hpa.key)


def _locate(name: str, location: str | None) -> str:
    return f"{name} ({location})" if location else name


def check_gates(hpas: Hpas, gates: Gates, foreign: Collection[str] = ()) -> Iterator[Finding]:
    """Report HPAs that use a feature whose gate is disabled in the controller."""
    own = [hpa for hpa in hpas if hpa.key not in foreign]
    for feature in find_disabled_features(own, gates):
        yield Finding(Code.GATE_DIFFERS, feature.problem, feature.remedy, about=feature.gate, hpas=feature.keys)


def check_shards(leaderless: tuple[str, ...]) -> Iterator[Finding]:
    """Report HPAs whose shard has no leader."""
    if leaderless:
        text = f"a shard has no leader, so hpa-controller does not sync {format_count('HPA', leaderless)}"
        snippet = (kubectl("get", "pods", "-A", "-l", "hpa-controller.io/shard"),)
        yield Finding(
            Code.SHARD_NO_LEADER, text, "check the shards' pods", about=_CONTROLLER, hpas=leaderless, snippet=snippet
        )


def check_writes(hpas: Hpas, rows: Mapping[str, Row], *, serves_metrics_apis: bool) -> Iterator[Finding]:
    """Report HPAs that the controller does not update, or that a second installation updates too."""
    blocked: defaultdict[str, list[str]] = defaultdict(list)
    synced = [hpa.key for hpa in hpas if hpa.key in rows]
    for key in synced:
        blocked[rows[key].left_to_others].append(key)
    for key in blocked["foreign-writer"]:
        text = "another controller is updating this HPA, so hpa-controller skips it"
        yield Finding(Code.FOREIGN_WRITER, text, CHOOSE_ONE_CONTROLLER, about=key)
    # A release that only serves the metrics APIs is meant to stay in shadow mode.
    if (keys := tuple(blocked["shadow"])) and not serves_metrics_apis:
        text = f"shadow mode (read-only) is on for {_format_scope(keys)}"
        remedy = f"to start scaling, {DISABLE_BUILT_IN}, and then set the chart value shadow=false"
        yield Finding(Code.SHADOW, text, remedy, "advice", about=_CONTROLLER, hpas=keys)
    if keys := tuple(key for key in synced if rows[key].twin):
        text = f"a second hpa-controller also scales {format_count('HPA', keys)}"
        remedy = "find it, and then uninstall one of the two, or run it with --shadow"
        pods = kubectl("get", "pods", "-A", "-l", "app.kubernetes.io/part-of=hpa-controller")
        snippet = (pods, kubectl("get", "leases", "-A"))
        yield Finding(Code.TWIN_WRITER, text, remedy, about=_CONTROLLER, hpas=keys, snippet=snippet)


def check_syncing(unsynced: Mapping[str, str], status_writes: Mapping[str, tuple[str, int]]) -> Iterator[Finding]:
    """Report HPAs that no controller syncs."""
    if unsynced:
        text = f"no controller syncs {format_count('HPA', unsynced)}: {next(iter(unsynced.values()))}"
        remedy = "start hpa-controller with shadow=false, or enable the HPA controller of kube-controller-manager"
        if any(manager != PROGRAM for key, (manager, _) in status_writes.items() if key in unsynced):
            remedy = (
                "check that kube-controller-manager runs its HPA controller, or ask the cluster's provider; "
                'if you disabled it on purpose, finish the guide "Replace the built-in controller"'
            )
        yield Finding(Code.NOT_SYNCED, text, remedy, about="HPA controller", hpas=tuple(unsynced))


def _format_scope(keys: Sequence[str]) -> str:
    """Format a summary such as `3 HPAs in 2 namespaces (mail, shop)`."""
    namespaces = {key.partition("/")[0] for key in keys}
    return f"{len(keys)} {plural('HPA', len(keys))} in {format_count('namespace', namespaces, _NAMES_SHOWN)}"


def check_sample_ages(hpas: Hpas, rows: Mapping[str, Row]) -> Iterator[Finding]:
    """Report HPAs whose last sync used stale metrics."""
    for hpa in hpas:
        if (row := rows.get(hpa.key)) is None or row.data_age_s is None:
            continue
        # Use the age at the time of the sync, so that sync lag does not look like stale metrics.
        if (age_s := row.data_age_s - (row.synced_s or 0.0)) > _STALE_S:
            age = format_duration(round(age_s * NANOSECONDS))
            text = f"the last sync used a sample of {row.metric} that was {age} old"
            yield Finding(Code.METRICS_STALE, text, "check the metrics source and its clock", about=hpa.key)


def check_at_max(
    hpas: Hpas,
    now_ns: int,
    findings: Sequence[Finding],
    rows: Mapping[str, Row] | None = None,
) -> Iterator[Finding]:
    """Report HPAs that maxReplicas has limited for a long time, unless another finding says why."""
    explained = {finding.about for finding in findings if finding.code.inflates or finding.code is Code.PINNED_AT_MAX}
    explained |= {key for key, row in (rows or {}).items() if row.limited_by == "paused"}
    for hpa in hpas:
        limited = hpa.status.condition(conditions.SCALING_LIMITED)
        if limited is None or limited.status != "True" or limited.reason != "TooManyReplicas" or not limited.changed_ns:
            continue
        # lastTransitionTime does not change with the reason, so also consider the last scale time.
        since_ns = now_ns - max(limited.changed_ns, hpa.status.last_scale_ns or 0)
        if hpa.status.replicas_current >= hpa.spec.replicas_max and since_ns >= _PINNED_NS and hpa.key not in explained:
            text = f"limited by maxReplicas {hpa.spec.replicas_max} for {format_duration(since_ns)}"
            yield Finding(
                Code.PINNED_AT_MAX, f"{text}. The count has not changed in that time", "", "advice", about=hpa.key
            )


def check_inactive(
    hpas: Hpas,
    findings: Sequence[Finding],
    workloads: Mapping[TargetKey, Workload],
    syncs: Mapping[str, DecidedSync],
    rows: Mapping[str, Row] | None = None,
    apis: ServedApis | None = None,
    now_ns: int = 0,
) -> Iterator[Finding]:
    """Report HPAs that cannot scale, or cannot scale down, for a reason that no other finding names."""
    explained = {finding.about for finding in findings if finding.severity == "problem" and not _is_later(finding)}
    explained |= {finding.about for finding in findings if finding.code is Code.DATA_INCOMPLETE}
    without_api = {
        key for item in findings if item.code in (Code.API_MISSING, Code.API_UNAVAILABLE) for key in item.hpas
    }
    by_error: defaultdict[tuple[Code, Link, str], list[HorizontalPodAutoscaler]] = defaultdict(list)
    for hpa in hpas:
        found = None if hpa.key in explained else _find_error(hpa, (rows or {}).get(hpa.key))
        if found is None or (hpa.key in without_api and found[1] == "metric"):
            continue
        pods = workloads.get(get_target_key(hpa), UNKNOWN_WORKLOAD).pods
        if not (
            all(map(resource_name, hpa.spec.all_metrics)) and _NO_SAMPLES.search(found[2]) and is_starting(pods, now_ns)
        ):
            by_error[found].append(hpa)
    for (code, link, error), failing in by_error.items():
        effect = "scale-down is blocked by a failing metric" if code is Code.METRIC_FAILING else "unable to scale"
        keys = tuple(hpa.key for hpa in failing)
        about, affected = (keys[0], ()) if len(keys) == 1 else (format_count("HPA", keys), keys)
        evidence = ""
        remedy = Remedy()
        if apis and link == "metric":
            annotated = get_queries(failing[0].metadata).by_metric
            evidence, remedy = explain_api_error(failing[0].spec.metrics, error, apis, annotated)
        if fix := _suggest_api_fix(syncs.get(keys[0])):
            remedy = Remedy(fix)
        yield Finding(
            code,
            f"{effect}: {unwrap_error(error)}{evidence}",
            remedy.text,
            about=about,
            hpas=affected,
            link=link,
            snippet=remedy.commands,
        )


def _suggest_api_fix(sync: DecidedSync | None) -> str:
    """Return the fix for a sync's first failed read, which is the one that its error quotes, or ""."""
    if sync is None:
        return ""
    pairs = zip(sync.hpa.metrics, sync.inputs.observation.readings, strict=False)
    return next((suggest_fix(metric, reading) for metric, reading in pairs if isinstance(reading, ReadFailure)), "")


def _is_later(finding: Finding) -> bool:
    """Return whether a finding is about a later link, so that it cannot be the reason for a failing sync."""
    return (
        finding.link in ("pods", "response") and Trait.EXPLAINS_NO_VALUE not in finding.code.traits
    ) or finding.code == Code.WRITE_REVERTED


def _find_error(hpa: HorizontalPodAutoscaler, row: Row | None) -> tuple[Code, Link, str] | None:
    """Return the finding code, the link and the error if the HPA is failing, or None."""
    able, active = map(hpa.status.condition, (conditions.ABLE_TO_SCALE, conditions.SCALING_ACTIVE))
    for item in (able, active):
        if item is not None and item.status == "False" and item.reason != "ScalingDisabled":
            link: Link = "target" if item.reason in _TARGET_REASONS else "metric"
            return Code.SCALING_INACTIVE, link, f"{item.reason}: {item.message}"
    if row is None or not row.error:
        return None
    # If only some metrics fail, the others can still scale up.
    return Code.SCALING_INACTIVE if row.limited_by in ("error", "failed") else Code.METRIC_FAILING, "metric", row.error
