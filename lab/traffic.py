"""Applies the loads to pods and publishes their metrics at each scrape, in place of metrics-server."""

import contextlib
from collections.abc import Callable, Iterable, Mapping, Sequence

import msgspec

from controller.api.codec.autoscalers import parse_spec
from controller.api.codec.errors import DecodeError
from controller.api.selectors import parse as parse_label_selector
from controller.api.spec import ExternalMetric, MetricSpec, ObjectMetric, PodsMetric
from lab.apiserver.errors import StatusError
from lab.apiserver.resources import Object
from lab.cluster import Cluster
from lab.controllers.kubelet import is_ready
from lab.load import (
    IDLE_CPU,
    IDLE_MEMORY_BYTES,
    Load,
    LoadStats,
    LocalReference,
    PodCounters,
    build_matching_labels,
    compute_metric_value,
    compute_usage,
    drain,
    serve,
)
from lab.metrics import FeedSample, FeedUsage, ObjectKey

ScrapeHandler = Callable[[Sequence[Object], Mapping[str, tuple[str, float]]], None]

HPAS = "horizontalpodautoscalers.autoscaling"


class CounterSample(msgspec.Struct, frozen=True):
    """A pod's counters at one scrape."""

    at_s: float
    cpu_s: float
    requests: float


class PodMeter:
    """Publishes pod and node usage to the metrics feed. A pod has no metrics until its second scrape."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._readings: dict[str, CounterSample] = {}
        self.rates: dict[str, float] = {}
        """Requests per second of each measured pod, by uid."""

    def read(self, pods: Iterable[Object], counters_by_uid: Mapping[str, PodCounters]) -> None:
        """Scrape the running pods, and drop the metrics of all other pods."""
        clock = self._cluster.clock
        feed = self._cluster.metrics
        now_s = clock.monotonic_s()
        timestamp = clock.timestamp()
        before = self._readings
        self._readings = {}
        self.rates = {}
        nodes: dict[str, dict[str, float]] = {}
        measured = {}
        for pod in pods:
            metadata = pod["metadata"]
            uid = pod["metadata"]["uid"]
            counters = counters_by_uid.get(uid) or PodCounters(cpu_s=IDLE_CPU * now_s)
            self._readings[uid] = CounterSample(now_s, counters.cpu_s, counters.requests)
            last = before.get(uid)
            if last is None or now_s <= last.at_s:
                continue
            window_s = now_s - last.at_s
            cores = (counters.cpu_s - last.cpu_s) / window_s
            self.rates[uid] = (counters.requests - last.requests) / window_s
            measured[metadata["namespace"], metadata["name"]] = FeedUsage(
                _build_container_usage(pod, cores, counters.memory_bytes), f"{window_s:.3f}s", timestamp
            )
            total = nodes.setdefault(pod["spec"]["nodeName"], {"cpu": 0.0, "memory": 0.0})
            total["cpu"] += cores
            total["memory"] += counters.memory_bytes
        feed.pods.clear()
        feed.pods.update(measured)
        for node in self._cluster.view("nodes"):
            name = node["metadata"]["name"]
            feed.nodes[name] = FeedUsage({"node": _format_usage(nodes.get(name, {"cpu": 0.0, "memory": 0.0}))})


def _format_usage(amounts: Mapping[str, float]) -> dict[str, str]:
    """Format cores and bytes as metrics-server does, in nanocores and kibibytes."""
    return {
        name: f"{round(value * 1e9)}n" if name == "cpu" else f"{round(value / 1024)}Ki"
        for name, value in amounts.items()
    }


def _build_container_usage(pod: Object, cores: float, memory_bytes: float) -> dict[str, dict[str, str]]:
    """Attribute all usage to the first container. The others report idle usage."""
    first, *others = pod["spec"]["containers"]
    idle = _format_usage({"cpu": IDLE_CPU, "memory": IDLE_MEMORY_BYTES})
    return {
        first["name"]: _format_usage({"cpu": cores, "memory": memory_bytes}),
        **{container["name"]: idle for container in others},
    }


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
        self._meter = PodMeter(cluster)
        self._counters: dict[str, PodCounters] = {}
        self._start_s = self._last_s = self._measured_s = cluster.clock.monotonic_s()
        self._overrides: dict[tuple[str, str], float] = {}
        self.stats = {(load.namespace, load.name): LoadStats() for load in self._loads}
        # Register the metrics, so that queries before the first scrape do not get 404.
        for load in self._loads:
            self._publish_series(load, [])

    def step(self) -> None:
        """Simulate the time since the previous step."""
        now_s = self._cluster.clock.monotonic_s()
        step_s = now_s - self._last_s
        at_s = now_s - self._start_s
        self._last_s = now_s
        running = [pod for pod in self._cluster.view("pods") if pod["status"].get("phase") == "Running"]
        for load in self._loads:
            self._apply_load(load, at_s, step_s, running)
        if now_s - self._measured_s >= self._scrape_s:
            self._measured_s = now_s
            self._scrape(running)

    def restart_curves(self) -> None:
        """Make the current time the start of every load's curve."""
        self._start_s = self._cluster.clock.monotonic_s()

    def set_load(self, namespace: str, name: str, value: float | None) -> None:
        """Fix a load at a constant value. None returns it to its curve."""
        if value is None:
            self._overrides.pop((namespace, name), None)
        else:
            self._overrides[namespace, name] = value

    def get_scale(self, namespace: str, target: LocalReference) -> Object:
        """Return the target's Scale. Its spec and status are empty if it cannot be read."""
        resource = self.find_resource(target)
        if resource is not None and not self.check_target(namespace, target):
            # A custom resource may have no replicas field.
            with contextlib.suppress(StatusError):
                return self._cluster.scale(resource, target.name, namespace)
        return {"spec": {}, "status": {}}

    def select_pods(self, namespace: str, target: LocalReference, pods: Sequence[Object]) -> list[Object]:
        """Filter pods by the target's selector. A target that is missing or has an invalid selector has no pods."""
        text = self.get_scale(namespace, target)["status"].get("selector", "")
        try:
            selector = parse_label_selector(text)
        except ValueError:
            return []
        if not text:
            return []
        return [
            pod
            for pod in pods
            if pod["metadata"]["namespace"] == namespace and selector.matches(pod["metadata"].get("labels") or {})
        ]

    def check_target(self, namespace: str, target: LocalReference) -> str:
        """Return why a target cannot be used, or an empty string if it exists and is scalable."""
        resource = self.find_resource(target)
        if resource is None:
            return f"the lab does not support kind {target.kind}"
        if self._cluster.registry.get(resource).scale is None:
            return f"{target.kind} has no scale subresource"
        if self._cluster.peek(resource, target.name, namespace) is None:
            return f"{target.kind} {namespace}/{target.name} not found"
        return ""

    def find_resource(self, target: LocalReference) -> str | None:
        """Return the target's resource, such as `deployments.apps`, or None if its kind is not served."""
        registry = self._cluster.registry
        if target.api_version:
            served = registry.find_by_kind(target.api_version.rpartition("/")[0], target.kind)
        else:
            served = next((endpoint for endpoint in registry if endpoint.kind == target.kind), None)
        return served.key if served else None

    def _apply_load(self, load: Load, at_s: float, step_s: float, running: Sequence[Object]) -> None:
        spec = load.spec
        total = self.stats[load.namespace, load.name]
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
        # The loads publish new values for the pods that still exist.
        for described in self._cluster.metrics.custom.values():
            for key in [key for key in described if key.resource == "pods"]:
                del described[key]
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

    def _publish_series(self, load: Load, pods: Sequence[Object]) -> None:
        """Publish the metrics that a `service` or `queue` load names."""
        feed = self._cluster.metrics
        namespace = load.namespace
        stats = self.stats[load.namespace, load.name]
        service = load.spec.service
        queue = load.spec.queue
        if queue is not None:
            series = queue.external_metric
            feed.update_external(namespace, series.name, self._build_sample(stats.backlog, series.labels))
        if service is not None and service.object_metric is not None:
            key = self._build_object_key(namespace, service.object_metric.object)
            feed.update_custom(service.object_metric.metric, key, self._build_sample(stats.rate, {}))
        if service is not None and service.pods_metric:
            rates = [(pod, self._meter.rates.get(pod["metadata"]["uid"])) for pod in pods]
            self._publish_pods_metric(service.pods_metric, {}, rates)

    def _publish_equivalent(self, load: Load, pods: Sequence[Object]) -> None:
        """Publish every metric of the target's HPAs for an `equivalent` load."""
        feed = self._cluster.metrics
        amount = self.stats[load.namespace, load.name].rate
        ready = sum(map(is_ready, pods))
        for hpa in self._cluster.view(HPAS, load.namespace):
            reference = hpa["spec"]["scaleTargetRef"]
            if (reference["kind"], reference["name"]) != (load.spec.target.kind, load.spec.target.name):
                continue
            try:
                metrics = parse_spec(hpa["spec"]).metrics
            except DecodeError:
                # The controller cannot decode this HPA either, and reports that.
                continue
            for pod in pods:
                key = load.namespace, pod["metadata"]["name"]
                if key in feed.pods:
                    used = compute_usage(metrics, pod, amount if is_ready(pod) else 0.0, ready)
                    containers = {name: _format_usage(values) for name, values in used.items()}
                    feed.pods[key] = msgspec.structs.replace(feed.pods[key], containers=containers)
            for metric in metrics:
                self._publish_metric(load.namespace, metric, pods, amount, ready)

    def _publish_metric(
        self, namespace: str, metric: MetricSpec, pods: Sequence[Object], amount: float, ready: int
    ) -> None:
        if not isinstance(metric, PodsMetric | ObjectMetric | ExternalMetric):
            return
        name = metric.metric.name
        labels = build_matching_labels(metric.metric.selector)
        value = compute_metric_value(metric, amount, ready)
        if isinstance(metric, PodsMetric):
            self._publish_pods_metric(name, labels, [(pod, value) for pod in pods])
        elif isinstance(metric, ExternalMetric):
            self._cluster.metrics.update_external(namespace, name, self._build_sample(value, labels))
        else:
            key = self._build_object_key(namespace, LocalReference(**msgspec.structs.asdict(metric.described)))
            self._cluster.metrics.update_custom(name, key, self._build_sample(value, labels))

    def _publish_pods_metric(
        self, metric: str, labels: Mapping[str, str], values: Iterable[tuple[Object, float | None]]
    ) -> None:
        """Publish the known values of the ready pods. Without any, queries get an empty list instead of 404."""
        feed = self._cluster.metrics
        feed.custom.setdefault(metric, {})
        for pod, value in values:
            if value is not None and is_ready(pod):
                key = ObjectKey("pods", pod["metadata"]["namespace"], pod["metadata"]["name"])
                feed.update_custom(metric, key, self._build_sample(value, labels, round(self._scrape_s)))

    def _build_sample(self, value: float, labels: Mapping[str, str], window_s: int | None = None) -> FeedSample:
        return FeedSample(f"{round(value * 1000)}m", labels, window_s, self._cluster.clock.timestamp())

    def _build_object_key(self, namespace: str, described: LocalReference) -> ObjectKey:
        """Return the custom metrics key of an object. The plural of an unknown kind is guessed."""
        resource = self.find_resource(described) or self.find_resource(LocalReference(described.kind, described.name))
        if resource is None:
            plural = f"{described.kind.lower()}s"
            group = described.api_version.rpartition("/")[0]
            return ObjectKey(f"{plural}.{group}" if group else plural, namespace, described.name)
        is_namespaced = self._cluster.registry.get(resource).namespaced
        return ObjectKey(resource, namespace if is_namespaced else "", described.name)
