"""The features and metrics APIs that HPAs require, for the preflight checks and the diagnosis."""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from controller.api.annotations import get_queries
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import ExternalMetric, Gates, MetricSpec, ObjectMetric, PodsMetric
from controller.util.text import format_count


class DisabledFeature(NamedTuple):
    """A feature gate that is disabled, the `field` that needs it, and the keys of the HPAs that set that field."""

    gate: str
    field: str
    keys: tuple[str, ...]

    @property
    def problem(self) -> str:
        """A sentence that names the HPAs and the gate."""
        return f"{self.field} is set on {format_count('HPA', self.keys)}, but {self.gate} is disabled in the controller"

    @property
    def remedy(self) -> str:
        """The fix."""
        return f"run the controller with --feature-gates={self.gate}=true"


def find_disabled_features(hpas: Sequence[HorizontalPodAutoscaler], gates: Gates) -> list[DisabledFeature]:
    """Return the disabled features that some of the HPAs use."""
    disabled = []
    if not gates.can_scale_from_zero:
        keys = tuple(hpa.key for hpa in hpas if hpa.spec.replicas_min == 0)
        disabled.append(DisabledFeature("HPAScaleToZero", "minReplicas: 0", keys))
    if not gates.configurable_tolerance:
        keys = tuple(hpa.key for hpa in hpas if _sets_tolerance(hpa))
        disabled.append(DisabledFeature("HPAConfigurableTolerance", "a custom tolerance", keys))
    return [feature for feature in disabled if feature.keys]


def _sets_tolerance(hpa: HorizontalPodAutoscaler) -> bool:
    behavior = hpa.spec.behavior
    return behavior is not None and (behavior.scale_up.tolerance, behavior.scale_down.tolerance) != (None, None)


def list_metrics_without_query(
    hpa: HorizontalPodAutoscaler, configured: Mapping[str, Collection[str]]
) -> tuple[MetricSpec, ...]:
    """Return the metrics that have no query in the HPA's annotation, nor among the `configured` names by namespace."""
    queried = {*get_queries(hpa.metadata).by_metric, *configured.get(hpa.namespace, ())}
    return tuple(metric for metric in hpa.spec.metrics if not has_query(metric, queried))


def has_query(metric: MetricSpec, queried: Collection[str]) -> bool:
    """Return whether a metric can have a query, and has one of these names."""
    return isinstance(metric, PodsMetric | ObjectMetric | ExternalMetric) and metric.metric.name in queried
