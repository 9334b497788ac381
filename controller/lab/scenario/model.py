"""The scenario file format. Field names are the snake_case forms of the YAML keys."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

import msgspec

from controller.lab.load.curves import Curve
from controller.lab.load.equivalent import Equivalent
from controller.lab.load.models import Queue, Service
from controller.lab.metrics_feed import CUSTOM_METRICS, EXTERNAL_METRICS, RESOURCE_METRICS
from controller.lab.units import parse_duration_s

_METRICS_GROUPS: Final = (RESOURCE_METRICS, CUSTOM_METRICS, EXTERNAL_METRICS)


class ScenarioError(ValueError):
    """A scenario is invalid. The message includes the file and line."""


class Target(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """A reference to a workload. Without `api_version`, the first served kind with that name is used."""

    kind: str
    name: str
    api_version: str = ""


class LoadSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The spec of a `Load`: a target and exactly one load model."""

    target: Target
    service: Service | None = None
    queue: Queue | None = None
    equivalent: Equivalent | None = None

    def __post_init__(self) -> None:
        if sum(model is not None for model in (self.service, self.queue, self.equivalent)) != 1:
            raise ValueError("set exactly one of service, queue and equivalent")

    @property
    def curve(self) -> Curve:
        """The load over time: requests or items per second, or pods."""
        if self.service is not None:
            return self.service.requests_per_second
        if self.queue is not None:
            return self.queue.arrivals_per_second
        assert self.equivalent is not None  # noqa: S101  # checked in __post_init__
        return self.equivalent.pods


class Load(msgspec.Struct, frozen=True):
    """A `Load` object. `location` is its `file:line`, or empty for a generated load."""

    namespace: str
    name: str
    spec: LoadSpec
    location: str = ""

    @property
    def target_key(self) -> tuple[str, str, str]:
        """The namespace, kind and name of the target."""
        return self.namespace, self.spec.target.kind, self.spec.target.name


class SetImage(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Change the first container's image, which starts a rollout."""

    target: Target
    image: str


class SetReplicas(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Scale a workload, like `kubectl scale`."""

    target: Target
    replicas: Annotated[int, msgspec.Meta(ge=0)]


class DeletePods(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Delete the oldest `count` pods of a workload."""

    target: Target
    count: Annotated[int, msgspec.Meta(ge=1)] = 1


class Metrics(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Make a metrics API available or unavailable."""

    group: str
    available: bool

    def __post_init__(self) -> None:
        if self.group not in _METRICS_GROUPS:
            raise ValueError(f"invalid group {self.group!r}: expected one of {', '.join(_METRICS_GROUPS)}")


class Step(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """One action, at an offset from the start such as `30s`."""

    at: str
    set_image: SetImage | None = None
    set_replicas: SetReplicas | None = None
    delete_pods: DeletePods | None = None
    metrics: Metrics | None = None

    def __post_init__(self) -> None:
        parse_duration_s(self.at)
        if (
            sum(action is not None for action in (self.set_image, self.set_replicas, self.delete_pods, self.metrics))
            != 1
        ):
            raise ValueError("set exactly one of setImage, setReplicas, deletePods and metrics")


class TimelineSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """The spec of a `Timeline`: steps in any order, and an optional repeat interval."""

    steps: tuple[Step, ...]
    repeat_every: str = ""

    def __post_init__(self) -> None:
        if self.repeat_every and parse_duration_s(self.repeat_every) <= 0:
            raise ValueError("repeatEvery must be greater than 0s")


class Timeline(msgspec.Struct, frozen=True):
    """A `Timeline` object. An empty `namespace` means the namespace of the first load."""

    namespace: str
    spec: TimelineSpec


class PrometheusSettings(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The metric types that the controller reads from the lab's Prometheus, and the rules file to use.

    In the file, `rules` is relative to the scenario. The loader resolves it.
    """

    rules: str
    families: tuple[Literal["resource", "custom", "external"], ...] = ("custom",)


class Settings(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """The spec of a `Lab`: cluster settings and controller flags.

    An empty duration uses the controller's default. `scale_to_zero` overrides the HPAScaleToZero feature gate in
    both the API server and the controller.
    """

    nodes: Annotated[int, msgspec.Meta(ge=1, le=1000)] = 3
    scrape_interval: str = "15s"
    sync_period: str = ""
    downscale_stabilization: str = ""
    cpu_initialization_period: str = ""
    initial_readiness_delay: str = ""
    scale_to_zero: bool | None = None
    prometheus: PrometheusSettings | None = None

    def __post_init__(self) -> None:
        for text in (
            self.scrape_interval,
            self.sync_period,
            self.downscale_stabilization,
            self.cpu_initialization_period,
            self.initial_readiness_delay,
        ):
            if text:
                parse_duration_s(text)
        if parse_duration_s(self.scrape_interval) <= 0:
            raise ValueError("scrapeInterval must be greater than 0s")


class Manifest(msgspec.Struct, frozen=True):
    """An object from a scenario file, with its `file:line` location."""

    location: str
    value: dict[str, Any]

    @property
    def display_name(self) -> str:
        """Kind and name for messages."""
        name = (self.value.get("metadata") or {}).get("name", "")
        return f"{self.value.get('kind')} {name}".rstrip()


class Scenario(msgspec.Struct, frozen=True):
    """A loaded scenario."""

    objects: tuple[Manifest, ...] = ()
    loads: tuple[Load, ...] = ()
    timelines: tuple[Timeline, ...] = ()
    settings: Settings = Settings()
    notes: tuple[str, ...] = ()
