"""The limits on the work that one HPA can cause. `docs/reference/limits.md` lists them for users.

The API server accepts an HPA of 1.5 MiB with thousands of metrics, and all HPAs share one event loop. Each limit is far
above ordinary use. An HPA beyond a limit fails alone and reports the limit in a status condition.
"""

from typing import Final

SPEC_BYTES_MAX: Final = 64 * 1024
"""The size of the spec as compact JSON. It also bounds the names and selectors in the spec."""

METADATA_BYTES_MAX: Final = 1536 * 1024
"""The size of the metadata as JSON, without managedFields. Escapes can make it six times as large as in etcd."""

STATUS_MANAGERS_MAX: Final = 100
"""The managedFields entries for the status. Any user who may edit an HPA can add some."""

STATUS_BYTES_MAX: Final = 3 * SPEC_BYTES_MAX
"""The size of a status that is cached in full. Another controller copies names into it from a spec of any size."""

METRICS_MAX: Final = 100
"""The entries of `spec.metrics`. Each entry can cost one query and one event per sync."""

POLICIES_MAX: Final = 50
"""The scaling policies of each direction."""

SAMPLES_MAX: Final = 100_000
"""The value of `observed.count_samples` in one sync. A sample costs a few microseconds of CPU time."""

SELECTOR_REQUIREMENTS_MAX: Final = 100
"""The requirements of a label selector. A target's selector is evaluated for each pod in its namespace."""

SELECTOR_VALUES_MAX: Final = 1_000
"""The values in all requirements of a label selector."""

HPA_REQUIREMENTS_MAX: Final = 200
"""The requirements of all metric selectors of an HPA. A decoded requirement is 30 times as large as its JSON."""

HPA_VALUES_MAX: Final = 2_000
"""The values in all those requirements."""

POD_LABELS_BYTES_MAX: Final = 16 * 1024
"""The size of a pod's labels as JSON. The cache holds all pods of the cluster, and it skips a larger pod."""

POD_LABELS_MAX: Final = 200
"""The number of a pod's labels. The index of the cache needs about 300 bytes for each distinct label."""

POD_RESOURCES_BYTES_MAX: Final = 32 * 1024
"""The size of a pod's container names and resources, which is enough for about 200 containers."""

UNPACED_SAMPLES_MAX: Final = 1_000
"""Larger syncs are paced, so that many of them together cannot occupy the event loop."""

SAMPLES_PER_S: Final = 100_000
"""The rate at which the larger syncs proceed in total."""

CHECKS_PER_SAMPLE: Final = 10
"""The number of labels and selector requirements that are paced like one sample."""

SAMPLES_PER_REQUEST: Final = 200
"""The number of samples that a request to the served metrics APIs is paced like, in addition to its pods."""

REQUESTS_IN_FLIGHT_MAX: Final = 100
"""The concurrent requests of one user for one namespace to the served metrics APIs."""

LOGGED_PODS_BYTES_MAX: Final = 8 * 1024 * 1024
"""The size of the selected pods in one entry of the sync log, which is enough for about 15,000 ordinary pods."""

ANNOTATION_CHARACTERS_MAX: Final = 4_096
"""The length of an extension's annotation."""

QUERIES_CHARACTERS_MAX: Final = 32_000
"""The length of the query annotation, and of the legacy annotation for custom metrics."""

UNKNOWN_ANNOTATIONS_MAX: Final = 20
"""The number of unknown annotations that are reported. Further ones are ignored."""

SCHEDULE_WINDOWS_MAX: Final = 100
"""The windows of a schedule. YAML aliases could otherwise fit a thousand windows into one annotation."""

EVENT_CHARACTERS_MAX: Final = 4_096
"""The length at which the message of an event is truncated. The spam filter limits the number of events."""


class LimitExceededError(ValueError):
    """An HPA is beyond a limit. The message has the form `problem; fix`."""


def check_spec_size(size_bytes: int) -> None:
    """Raise `LimitExceededError` if a spec of this size, as compact JSON, is too large to be decoded."""
    if size_bytes > SPEC_BYTES_MAX:
        raise LimitExceededError(
            f"the spec has {size_bytes} bytes, and the limit is {SPEC_BYTES_MAX} - at `$.spec`; "
            "remove metrics or policies, or shorten the metric selectors"
        )


def check_samples(sample_count: int) -> None:
    """Raise `LimitExceededError` if the result of `observed.count_samples` is too large."""
    if sample_count > SAMPLES_MAX:
        # The message omits the count, because each change of the message causes a status write.
        raise LimitExceededError(
            f"the metrics need more samples of the selected pods and containers than the limit of {SAMPLES_MAX}; "
            "remove metrics or split the workload"
        )
