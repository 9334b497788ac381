"""The response of `/explain/{namespace}/{name}`. `docs/explain-schema.json` is generated from these types."""

import msgspec

from controller.analysis.explain.alternatives import Alternative


class PodTold(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A missing, unready or ignored pod, with the reason and any usage assumed for it."""

    name: str
    group: str
    why: str
    assumed: str = ""


class MetricTold(msgspec.Struct, frozen=True, rename="camel"):
    """The calculation for one metric.

    Attributes:
        name: A display name.
        type: The metric type from the spec.
        current, target: Formatted values, or "" if the metric failed.
        assumed: The value after adjusting for missing or unready pods, or "".
        ratio: Usage divided by target, or None if the metric failed or the ratio is not finite.
        replicas: The recommended count, or None if the metric failed.
        binds: Whether this metric determined the HPA's recommendation.
        arithmetic: The steps of the calculation.
        error: The reason for a failure, or "".
        pods_used: The number of ready pods with a sample. None for Object and External metrics.
        pods: The missing, unready and ignored pods.
        ages_s: The ages of the newest and oldest samples in seconds, or None without timestamps.
        origin: The metrics source: its name, `annotation` for an annotation query, or "" for a metrics API.
        remedy: A suggested fix for `error`, or "".
    """

    name: str
    type: str
    current: str = ""
    target: str = ""
    assumed: str = ""
    ratio: float | None = None
    replicas: int | None = None
    binds: bool = False
    arithmetic: tuple[str, ...] = ()
    error: str = ""
    pods_used: int | None = None
    pods: tuple[PodTold, ...] = ()
    ages_s: tuple[float, float] | None = None
    origin: str = ""
    remedy: str = ""


class Requests(msgspec.Struct, frozen=True, rename="camel"):
    """Upper bounds on a sync's API requests. Metric queries may be shared with other HPAs."""

    metrics: int
    scale_writes: int
    status_writes: int
    events: int


class Explained(msgspec.Struct, frozen=True, rename="camel"):
    """The human-readable explanation of one sync.

    Attributes:
        summary: The decision and its reason, in one sentence.
        not_written: The reason writes were blocked, or "".
        alternatives: Verified changes that would lead to a different outcome.
        alternatives_complete: False if the search was skipped or stopped early.
        metrics: The calculation for each metric.
        windows: The effect of stabilization windows, scaling policies and replica bounds.
        requests: The API requests that the sync needed.
        notes: Limitations of this explanation.
    """

    summary: str
    not_written: str
    alternatives: tuple[Alternative, ...]
    alternatives_complete: bool
    metrics: tuple[MetricTold, ...]
    windows: tuple[str, ...]
    requests: Requests
    notes: tuple[str, ...] = ()
