"""The `workqueue_*` Prometheus metrics, with the names, buckets and meanings that they have in client-go."""

from collections.abc import Callable
from typing import Final

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

_BUCKETS_S: Final = tuple(10.0**exponent for exponent in range(-8, 2))


class QueueMetrics:
    """The metrics of one queue, like client-go's `defaultQueueMetrics`."""

    def __init__(self, name: str, registry: CollectorRegistry, time_s: Callable[[], float]) -> None:
        self._time_s = time_s
        self._added_s: dict[str, float] = {}
        self._started_s: dict[str, float] = {}

        def create_counter(metric: str, description: str) -> Counter:
            return Counter(metric, description, ["name"], registry=registry).labels(name)

        def create_histogram(metric: str, description: str) -> Histogram:
            return Histogram(metric, description, ["name"], registry=registry, buckets=_BUCKETS_S).labels(name)

        def create_gauge(metric: str, description: str, read: Callable[[], float]) -> None:
            Gauge(metric, description, ["name"], registry=registry).labels(name).set_function(read)

        self._adds = create_counter("workqueue_adds_total", "Keys added to the queue, without duplicates.")
        self._retries = create_counter("workqueue_retries_total", "Requests to add a key after a delay.")
        self._queue_duration = create_histogram(
            "workqueue_queue_duration_seconds", "Time that a key waits for a worker."
        )
        self._work_duration = create_histogram("workqueue_work_duration_seconds", "Time that a worker spends on a key.")
        create_gauge("workqueue_depth", "Keys waiting for a worker.", lambda: len(self._added_s))
        create_gauge(
            "workqueue_unfinished_work_seconds",
            "Total time that workers have spent on their current keys.",
            lambda: sum(self._list_processing_times_s()),
        )
        create_gauge(
            "workqueue_longest_running_processor_seconds",
            "Longest time that a worker has spent on its current key.",
            lambda: max(self._list_processing_times_s(), default=0.0),
        )

    def add(self, key: str) -> None:
        """Record that `key` needs processing."""
        self._adds.inc()
        self._added_s[key] = self._time_s()

    def retry(self) -> None:
        """Record a delayed add."""
        self._retries.inc()

    def get(self, key: str) -> None:
        """Record that a worker took `key`."""
        now_s = self._started_s[key] = self._time_s()
        self._queue_duration.observe(now_s - self._added_s.pop(key))

    def done(self, key: str) -> None:
        """Record that a worker finished `key`."""
        self._work_duration.observe(self._time_s() - self._started_s.pop(key))

    def _list_processing_times_s(self) -> list[float]:
        now_s = self._time_s()
        return [now_s - started_s for started_s in list(self._started_s.values())]
