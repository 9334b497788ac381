"""Kinds of requests to the API server: how many of each at once, and which of them a client-side limit is for."""

import enum
from collections.abc import Callable
from typing import Final

from controller.kube.flowcontrol import Bulkhead, TokenBucket


class RequestClass(enum.StrEnum):
    """Kinds of requests, each with its own lane so that none waits for another."""

    LIST = "list"
    DISCOVERY = "discovery"
    SCALE = "scale"
    CUSTOM_SCALE = "custom-scale"
    """Reads of the scales of custom resources: behind them may be a conversion webhook that hangs."""
    STATUS = "status"
    EVENT = "event"
    LEASE = "lease"
    RESOURCE_METRICS = "resource-metrics"
    CUSTOM_METRICS = "custom-metrics"
    EXTERNAL_METRICS = "external-metrics"
    REVIEW = "review"
    HISTORY = "history"


METRICS: Final = {RequestClass.RESOURCE_METRICS, RequestClass.CUSTOM_METRICS, RequestClass.EXTERNAL_METRICS}
CONCURRENT_MAX: Final = {
    RequestClass.LIST: 16,
    RequestClass.DISCOVERY: 8,
    RequestClass.SCALE: 64,
    RequestClass.CUSTOM_SCALE: 32,
    RequestClass.STATUS: 64,
    RequestClass.EVENT: 4,
    RequestClass.LEASE: 4,
    RequestClass.RESOURCE_METRICS: 64,
    RequestClass.CUSTOM_METRICS: 32,
    RequestClass.EXTERNAL_METRICS: 32,
    RequestClass.REVIEW: 2,
    RequestClass.HISTORY: 4,
}
_NEVER_LIMITED: Final = {
    RequestClass.LEASE,
    RequestClass.LIST,
    RequestClass.DISCOVERY,
    RequestClass.REVIEW,
    RequestClass.HISTORY,
}
PATIENT_READS: Final = METRICS | {RequestClass.SCALE, RequestClass.CUSTOM_SCALE}
"""What syncs ask before they decide. Under overload each waits as long as it takes for the older ones to be asked: one
that gave up would come back as the youngest, and never be served."""


def lanes(qps: float, burst: int, time_s: Callable[[], float]) -> dict[RequestClass, Bulkhead]:
    """A lane for each kind; `qps` 0: no limit, otherwise each kind that is limited has a bucket of its own."""
    return {
        kind: Bulkhead(places, TokenBucket(0.0 if kind in _NEVER_LIMITED else qps, burst, time_s))
        for kind, places in CONCURRENT_MAX.items()
    }
