"""Applies the loads to pods and publishes metrics at each scrape interval."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from controller.api.selectors import parse as parse_label_selector
from controller.lab.apiserver.objects.errors import ApiError
from controller.lab.apiserver.objects.resources import Object
from controller.lab.controllers.pod_status import is_ready
from controller.lab.load import equivalent
from controller.lab.load.metering import Meter, format_milli, format_usage, set_pods_metric
from controller.lab.load.models import LoadStats, PodCounters, drain, serve
from controller.lab.metrics_feed import ObjectKey, Sample, Usage

if TYPE_CHECKING:
    from controller.lab.cluster import Cluster
    from controller.lab.scenario.model import Load, Target

ScrapeHandler = Callable[[Sequence[Object], Mapping[str, tuple[str, float]]], None]

HPAS = "horizontalpodautoscalers.autoscaling"


class Traffic:
    """Runs the loads of a scenario.

    Args:
        cluster: The cluster with the target pods.
        loads: The loads to apply.
        scrape_s: The scrape interval in seconds.
        on_scrape: Called after each scrape with the running pods, and (Load name, total requests) by pod UID.

    Attributes:
        stats: The statistics of each Load, by namespace and name.
    """

    def __init__(
        self, cluster: Cluster, loads: Sequence[Load], scrape_s: float, on_scrape: ScrapeHandler = lambda _, __: None
    ) -> None:
        self._cluster = cluster
        self._on_scrape = on_scrape
        self._loads = tuple(loads)
        self._scrape_s = scrape_s
        self._meter = Meter(cluster)
        self._counters: dict[str, PodCounters] = {}
        self._start_s = self._last_s = self._measured_s = cluster.clock.monotonic_s()
        self._overrides: dict[tuple[str, str], float] = {}
        self.stats = {(load.namespace, load.name): LoadStats() for load in self._loads}
        self._register_metrics()

    def step(self) -> None:
        """Simulate the time since the previous step."""
        now_s = self._cluster.clock.monotonic_s()
        step_s, at_s = now_s - self._last_s, now_s - self._start_s
        self._last_s = now_s
        running = [pod for pod in self._cluster.view("pods") if pod["status"].get("phase") == "Running"]
        for load in self._loads:
            self._apply_load(load, at_s, step_s, running)
        if now_s - self._measured_s >= self._scrape_s:
            self._measured_s = now_s
            self._scrape(running)

    def set_load(self, namespace: str, name: str, value: float | None) -> None:
        """Fix a load at a constant value. None returns it to its curve."""
        if value is None:
            self._overrides.pop((namespace, name), None)
        else:
            self._overrides[namespace, name] = value

    def select_pods(self, namespace: str, target: Target, pods: Sequence[Object]) -> list[Object]:
        """Filter pods by the target's selector. A missing target has no pods."""
        resource = self.find_resource(target)
        if resource is None or self.check_target(namespace, target):
            return []
        try:
            text = self._cluster.scale(resource, target.name, namespace)["status"].get("selector", "")
            selector = parse_label_selector(text)
        except (ApiError, ValueError):
            # A custom resource may have no replicas field or an invalid selector.
            return []
        if not text:
            return []
        return [
            pod
            for pod in pods
            if pod["metadata"]["namespace"] == namespace and selector.matches(pod["metadata"].get("labels") or {})
        ]

    def check_target(self, namespace: str, target: Target) -> str:
        """Return why a target cannot be used, or an empty string if it exists and is scalable."""
        resource = self.find_resource(target)
        if resource is None:
            return f"the lab does not support kind {target.kind}"
        if self._cluster.backend.registry.get_preferred(resource).resource.scale is None:
            return f"{target.kind} has no scale subresource"
        if self._cluster.peek(resource, target.name, namespace) is None:
            return f"{target.kind} {namespace}/{target.name} not found"
        return ""

    def find_resource(self, target: Target) -> str | None:
        """Return the target's resource, such as `deployments.apps`, or None if its kind is not served."""
        registry = self._cluster.backend.registry
        if target.api_version:
            group = target.api_version.rpartition("/")[0]
            served = registry.find_by_kind(group, target.kind)
        else:
            served = next((endpoint for endpoint in registry if endpoint.kind == target.kind), None)
        return served.resource.key if served else None

    def _apply_load(self, load: Load, at_s: float, step_s: float, running: Sequence[Object]) -> None:
        spec, total = load.spec, self.stats[load.namespace, load.name]
        pods = self.select_pods(load.namespace, spec.target, running)
        workers = [
            (pod, is_ready(pod), self._counters.setdefault(pod["metadata"]["uid"], PodCounters())) for pod in pods
        ]
        rate = self._overrides.get((load.namespace, load.name))
        if rate is None:
            rate = spec.curve.value(at_s, load.namespace, load.name)
        if spec.service is not None:
            serve(spec.service, rate, step_s, workers, total)
        elif spec.queue is not None:
            drain(spec.queue, rate, step_s, workers, total)
        else:
            total.rate = rate

    def _scrape(self, running: Sequence[Object]) -> None:
        alive = {pod["metadata"]["uid"] for pod in running}
        self._counters = {uid: counters for uid, counters in self._counters.items() if uid in alive}
        self._meter.read(running, self._counters)
        self._meter.clear_pods_metrics()
        served: dict[str, tuple[str, float]] = {}
        for load in self._loads:
            pods = self.select_pods(load.namespace, load.spec.target, running)
            if load.spec.service is not None:
                for uid in (pod["metadata"]["uid"] for pod in pods):
                    served[uid] = load.name, self._counters[uid].requests
            if load.spec.equivalent is not None:
                self._publish_equivalent(load, pods)
            else:
                self._publish_series(load, pods)
        self._on_scrape(running, served)

    def _register_metrics(self) -> None:
        """Register the metrics, so that queries before the first scrape do not get 404."""
        for load in self._loads:
            if load.spec.service is not None and load.spec.service.pods_metric:
                self._cluster.metrics.custom.setdefault(load.spec.service.pods_metric, {})
            self._publish_series(load, [])

    def _publish_series(self, load: Load, pods: Sequence[Object]) -> None:
        feed, namespace = self._cluster.metrics, load.namespace
        timestamp, stats = self._cluster.clock.timestamp(), self.stats[load.namespace, load.name]
        service, queue = load.spec.service, load.spec.queue
        if queue is not None:
            series = queue.external_metric
            sample = Sample(format_milli(stats.backlog), series.labels, timestamp=timestamp)
            feed.update_external(namespace, series.name, sample)
        if service is not None and service.object_metric is not None:
            described = service.object_metric.object
            key = self._build_object_key(namespace, described.kind, described.name, described.api_version)
            feed.update_custom(service.object_metric.metric, key, Sample(format_milli(stats.rate), timestamp=timestamp))
        if service is not None and service.pods_metric:
            for pod in pods:
                rate = self._meter.rates.get(pod["metadata"]["uid"])
                if rate is not None and is_ready(pod):
                    set_pods_metric(
                        self._cluster, namespace, pod["metadata"]["name"], service.pods_metric, rate, self._scrape_s, {}
                    )

    def _publish_equivalent(self, load: Load, pods: Sequence[Object]) -> None:
        """Publish every metric of the target's HPAs for an `equivalent` load."""
        amount = self.stats[load.namespace, load.name].rate
        ready = sum(is_ready(pod) for pod in pods)
        for hpa in self._cluster.view(HPAS, load.namespace):
            reference = hpa["spec"]["scaleTargetRef"]
            if (reference["kind"], reference["name"]) != (load.spec.target.kind, load.spec.target.name):
                continue
            self._publish_usage(hpa["spec"], pods, amount, ready)
            for metric in hpa["spec"].get("metrics") or ():
                self._publish_metric(load.namespace, metric, pods, amount, ready)

    def _publish_usage(self, spec: Object, pods: Sequence[Object], amount: float, ready: int) -> None:
        feed = self._cluster.metrics
        for pod in pods:
            key = pod["metadata"]["namespace"], pod["metadata"]["name"]
            usage = feed.pods.get(key)
            if usage is None:
                continue  # not measured yet
            shares = amount if is_ready(pod) else 0.0
            used = equivalent.usage(spec, pod, shares, ready)
            containers = {name: format_usage(values) for name, values in used.items()}
            feed.pods[key] = Usage(containers, usage.window, usage.timestamp)

    def _publish_metric(
        self, namespace: str, metric: Object, pods: Sequence[Object], amount: float, ready: int
    ) -> None:
        timestamp, feed = self._cluster.clock.timestamp(), self._cluster.metrics
        if (source := metric.get("pods")) is not None:
            value = equivalent.compute_pod_value(source, amount, ready)
            names = {pod["metadata"]["name"] for pod in pods if is_ready(pod)}
            feed.custom.setdefault(source["metric"]["name"], {})
            labels = equivalent.build_matching_labels(source["metric"].get("selector"))
            for name in names:
                set_pods_metric(self._cluster, namespace, name, source["metric"]["name"], value, self._scrape_s, labels)
            return
        source = metric.get("object") or metric.get("external")
        if source is None:
            return
        value = equivalent.compute_total_value(source, amount, ready)
        labels = equivalent.build_matching_labels(source["metric"].get("selector"))
        sample = Sample(format_milli(value), labels, timestamp=timestamp)
        if metric.get("external") is not None:
            feed.update_external(namespace, source["metric"]["name"], sample)
            return
        described: dict[str, Any] = source["describedObject"]
        key = self._build_object_key(namespace, described["kind"], described["name"], described.get("apiVersion", ""))
        feed.update_custom(source["metric"]["name"], key, sample)

    def _build_object_key(self, namespace: str, kind: str, name: str, api_version: str) -> ObjectKey:
        """Return the custom metrics key of an object. The plural of an unknown kind is guessed."""
        group = api_version.rpartition("/")[0]
        served = self._cluster.backend.registry.find_by_kind(group, kind)
        if served is None:
            served = next((endpoint for endpoint in self._cluster.backend.registry if endpoint.kind == kind), None)
        if served is None:
            plural = f"{kind.lower()}s"
            return ObjectKey(f"{plural}.{group}" if group else plural, namespace, name)
        return ObjectKey(served.resource.key, namespace if served.resource.namespaced else "", name)
