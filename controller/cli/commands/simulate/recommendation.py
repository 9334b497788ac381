"""Present a tuning result as text, as an object or as an HTML report."""

import copy
from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec

from controller.algorithm.behavior import get_windows_ns
from controller.analysis.charts.figures import build_scatter_figure
from controller.analysis.charts.report import Section, Table, render_report
from controller.analysis.diagnosis.tools import Origin
from controller.analysis.formatting import load_key
from controller.analysis.recording.variants import set_target
from controller.analysis.simulation.tuning import Objective, Totals, Tuning, get_gain
from controller.api.quantity import to_stored_form
from controller.api.spec import Autoscaler, MetricSpec, get_effective_target, tolerances_for_hpa
from controller.cli.commands.simulate.views import format_assumptions
from controller.util.timestamps import NANOSECONDS

_HEADERS: Final = ("Day", "Pod-hours", "Unserved", "Rescales")
SUMMARY_HEADERS: Final = ("NAME", "GAIN", "POD-HOURS", "UNSERVED", "MODEL ERROR", "AT MAX", "RESULT")
_OBJECTIVES: Final = {"service": "less unserved load at the same cost", "cost": "lower cost at the same service"}


class TuningReport:
    """A tuning result.

    Attributes:
        gain: The fraction of the pod-hours or of the unserved load that the patch saves, or 0 without a patch.
    """

    def __init__(
        self,
        current: Autoscaler,
        spec: dict[str, Any],
        origin: Origin | None,
        tuning: Tuning,
        objective: Objective,
        notes: Sequence[str],
        command: str,
    ) -> None:
        """Compare the best candidate with the current HPA. `command` applies the patch unless the HPA has an owner."""
        self._current, self._tuning, self._objective, self._notes = current, tuning, objective, list(notes)
        self._patch = None if tuning.rejection else build_patch(spec, current, tuning.best)
        self._changes = list_changes(current, tuning.best) if self._patch else []
        self._origin, self._command = origin, command
        self._before, self._after = Totals.sum(tuning.before), Totals.sum(tuning.after)
        self.gain = get_gain(self._before, self._after, objective) if self._patch else 0.0
        self._has_candidate = tuning.best != current
        if self._patch and tolerances_for_hpa(tuning.best) != tolerances_for_hpa(current):
            self._notes.append(
                "the cluster supports tolerance (Kubernetes 1.35+); otherwise use --set HPAConfigurableTolerance=false"
            )

    def format_lines(self) -> Iterator[str]:
        """Yield the text output."""
        yield f"{self._current.key}: tuning for {_OBJECTIVES[self._objective]}"
        yield from format_assumptions(self._notes)
        yield from ("", *self._describe_evidence(), "", self._describe_table())
        for day, cost, unserved, rescales in (tuple(map(str.upper, _HEADERS)), *self._build_rows()):
            yield f"{day:<7}{cost:<22}{unserved:<22}{rescales}"
        yield from ("", self._describe_verdict())
        if self._patch:
            yield from ("", *(f"  {field}: {old} → {new}" for field, old, new in self._changes))
            yield from ("", *msgspec.yaml.encode(self._patch).decode().splitlines(), "", *self._describe_usage())

    def format_row(self) -> tuple[str, ...]:
        """Return the cells of `SUMMARY_HEADERS` after the name."""
        pair = (self._before, self._after) if self._patch else (self._before,)
        error = self._get_model_error()
        result = f"patch {self._origin or 'the HPA'}" if self._patch else f"keep: {self._tuning.rejection}"
        return (
            f"{self.gain:.0%}" if self._patch else "-",
            " → ".join(f"{item.pod_hours:.0f}" for item in pair),
            " → ".join(f"{item.unserved:.2%}" for item in pair),
            "unchecked" if error is None else f"{error:+.1%}",
            f"{self._tuning.recorded.is_at_max.mean():.0%}",
            result,
        )

    def to_object(self) -> dict[str, Any]:
        """Return the value for `-o json` and `-o yaml`."""
        tuning = self._tuning

        def compare(before: Totals, after: Totals) -> dict[str, Any]:
            return {
                name: {"podHours": round(usage.pod_hours, 2), "unserved": usage.unserved, "rescales": usage.rescales}
                for name, usage in (("before", before), ("after", after))
            }

        return {
            "hpa": self._current.key,
            "objective": self._objective,
            "recommendation": self._describe_verdict(),
            "patch": self._patch,
            "searchDays": tuning.search_days,
            "changes": [dict(zip(("field", "old", "new"), change, strict=True)) for change in self._changes],
            "owner": self._origin and str(self._origin),
            "gain": self.gain,
            **compare(self._before, self._after),
            "actualPodHours": tuning.actual_pod_hours,
            "hoursAtMaxReplicas": float(tuning.recorded.is_at_max.sum()) / 60,
            "hoursAtLimit": float(tuning.recorded.is_at_limit.sum()) / 60,
            "evidence": list(self._describe_evidence()),
            "validationDays": list(map(compare, tuning.before, tuning.after)),
            "assumptions": self._notes,
        }

    def render(self) -> str:
        """Return the HTML report."""
        tuning = self._tuning
        series = {
            "Other targets only (estimated)": [
                (cost, 100 * unserved, f"target {_format_target(metric)}") for metric, cost, unserved in tuning.frontier
            ]
        }
        results = {"Current": tuning.before}
        if self._has_candidate:
            results["Rejected candidate" if tuning.rejection else "Recommended"] = tuning.after
        for name, days in results.items():
            series[name] = [(Totals.sum(days).pod_hours, 100 * Totals.sum(days).unserved, name)]
        sections = [
            Section(
                "Cost and unserved load",
                [self._describe_verdict(), *self._describe_evidence()],
                build_scatter_figure("Pod-hours", "Unserved load (%)", series),
            ),
            Section("Validation", [self._describe_table()], table=Table(_HEADERS, self._build_rows())),
        ]
        if self._patch:
            sections.append(Section("Changes", [], table=Table(("Field", "Old", "New"), self._changes)))
            sections.append(Section("Patch", self._describe_usage(), code=msgspec.yaml.encode(self._patch).decode()))
        return render_report(f"Tuning of {self._current.key}", [*sections, Section("Assumptions", self._notes)])

    def _get_model_error(self) -> float | None:
        actual = self._tuning.actual_pod_hours
        return None if actual is None else self._before.pod_hours / (actual or 1) - 1

    def _describe_evidence(self) -> Iterator[str]:
        tuning, recorded, maximum = self._tuning, self._tuning.recorded, self._current.spec.replicas_max
        if (error := self._get_model_error()) is None:
            yield "The model is unchecked: without history from kube-state-metrics, the replicas are simulated."
        else:
            yield (
                f"Model check on the last {len(tuning.before)} days: {self._before.pod_hours:.1f} simulated and "
                f"{tuning.actual_pod_hours:.1f} actual pod-hours ({error:+.1%})."
            )
        at_max, at_limit = (f"{24 * item.mean():.1f}h" for item in (recorded.is_at_max, recorded.is_at_limit))
        yield f"Per day, the HPA was at maxReplicas for {at_max}, and the pods were at their limit for {at_limit}."
        if recorded.is_capped.any():
            yield (
                f"Warning: maxReplicas held the HPA back, and the real demand at those times is unknown. "
                f"Raise maxReplicas from {maximum} to at least {recorded.replicas_needed}."
            )
        if (recorded.is_at_limit & ~recorded.is_capped).any():
            yield (
                "Warning: pods reached their limit below maxReplicas, and the real demand at those times is unknown. "
                "A higher limit or a lower target would reveal it."
            )

    def _describe_usage(self) -> list[str]:
        if self._origin:
            return [f"Nothing was changed. Make these changes in {self._origin}, which overwrites edits of the HPA."]
        return [
            "Nothing was changed. Edit your manifest, or save the patch as patch.yaml and run:",
            f"  {self._command}",
        ]

    def _describe_table(self) -> str:
        subject = "Current settings → best candidate" if self._has_candidate else "Current settings"
        return f"{subject} on the last {len(self._tuning.before)} days, which the search did not see:"

    def _describe_verdict(self) -> str:
        if self._tuning.rejection:
            return f"Recommendation: keep the current settings, because {self._tuning.rejection}."
        before, after = self._before, self._after
        return (
            f"Recommendation: apply the patch. Unserved load goes from {before.unserved:.3%} to {after.unserved:.3%}, "
            f"with {after.pod_hours / before.pod_hours - 1:+.1%} pod-hours."
        )

    def _build_rows(self) -> list[tuple[str, ...]]:
        before, after = self._tuning.before, self._tuning.after
        periods = [*enumerate(zip(before, after, strict=True), 1), ("Total", (Totals.sum(before), Totals.sum(after)))]
        formats = ("{0.pod_hours:.1f}", "{0.unserved:.3%}", "{0.rescales}")
        return [
            (str(day), *(" → ".join(map(text.format, pair if self._has_candidate else pair[:1])) for text in formats))
            for day, pair in periods
        ]


def build_patch(spec: dict[str, Any], current: Autoscaler, best: Autoscaler) -> dict[str, Any]:
    """Return the JSON merge patch from `current` to `best`. Such a patch must repeat a changed list in full."""
    patch: dict[str, Any] = {}
    if best.replicas_min != current.replicas_min:
        patch["minReplicas"] = best.replicas_min
    for index, (old, new) in enumerate(zip(current.metrics, best.metrics, strict=True)):
        if old != new:
            set_target(patch.setdefault("metrics", copy.deepcopy(spec["metrics"]))[index], old, _format_target(new))
    if (behavior := best.spec.behavior) and behavior != current.spec.behavior:
        up, down = behavior.scale_up, behavior.scale_down
        policies = [{"type": item.type, "value": item.value, "periodSeconds": item.period_s} for item in down.policies]
        window = {} if down.window_s is None else {"stabilizationWindowSeconds": down.window_s}
        patch["behavior"] = {"scaleDown": {**window, "selectPolicy": down.select, "policies": policies}}
        for side, rules in (("scaleUp", up), ("scaleDown", down)):
            if rules.tolerance is not None:
                patch["behavior"].setdefault(side, {})["tolerance"] = f"{rules.tolerance:g}"
    return {"spec": patch}


def list_changes(current: Autoscaler, best: Autoscaler) -> list[tuple[str, ...]]:
    """Return the field, the old value and the new value of each change. Defaults count as values."""
    old, new = _format_fields(current), _format_fields(best)
    return [(field, old.get(field, "unset"), value) for field, value in new.items() if old.get(field) != value]


def _format_fields(hpa: Autoscaler) -> dict[str, str]:
    fields = {"minReplicas": str(hpa.replicas_min)}
    fields |= {f"target of {load_key(metric)}": _format_target(metric) for metric in hpa.metrics}
    behavior, tolerances = hpa.spec.behavior, tolerances_for_hpa(hpa)
    window_ns = get_windows_ns(behavior, hpa.settings)[1] if behavior else hpa.settings.downscale_stabilization_ns
    fields["behavior.scaleUp.tolerance"] = f"{tolerances.up:g}"
    fields["behavior.scaleDown.tolerance"] = f"{tolerances.down:g}"
    fields["behavior.scaleDown.stabilizationWindowSeconds"] = str(window_ns // NANOSECONDS)
    for side, rules in (("scaleUp", behavior.scale_up), ("scaleDown", behavior.scale_down)) if behavior else ():
        units = {"Percent": "%", "Pods": " pods"}
        policies = ", ".join(f"{item.value}{units[item.type]} per {item.period_s}s" for item in rules.policies)
        fields[f"behavior.{side}.policies"] = policies
        if rules.select != "Max" or len(rules.policies) > 1:
            fields[f"behavior.{side}.policies"] += f" (selectPolicy {rules.select})"
    return fields


def _format_target(metric: MetricSpec) -> str:
    amount = get_effective_target(metric).amount
    return f"{amount}%" if get_effective_target(metric).field == "averageUtilization" else to_stored_form(f"{amount}m")
