"""Client-side concurrency and rate limits, like client-go's `util/flowcontrol`."""

import enum
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Final

from controller.util.fairness import FairRateLimiter, FairSemaphore


class RequestClass(enum.StrEnum):
    """A category of API requests. Each has its own limits, so that a slow category cannot delay the others."""

    LIST = "list"
    DISCOVERY = "discovery"
    SCALE = "scale"
    CUSTOM_SCALE = "custom-scale"
    """Scale reads of custom resources, which may hang in a conversion webhook."""
    SCALE_WRITE = "scale-write"
    STATUS = "status"
    EVENT = "event"
    LEASE = "lease"
    RESOURCE_METRICS = "resource-metrics"
    CUSTOM_METRICS = "custom-metrics"
    EXTERNAL_METRICS = "external-metrics"
    REVIEW = "review"


CONCURRENT_MAX: Final = {
    RequestClass.LIST: 16,
    RequestClass.DISCOVERY: 8,
    RequestClass.REVIEW: 2,
}
"""The callers of the other classes have a `ConcurrencyLimiter`."""

SYNC_READS: Final = {
    RequestClass.SCALE,
    RequestClass.CUSTOM_SCALE,
    RequestClass.RESOURCE_METRICS,
    RequestClass.CUSTOM_METRICS,
    RequestClass.EXTERNAL_METRICS,
}
"""Reads whose timeout excludes queueing. Otherwise, under overload, the same HPAs would time out in every period."""

_RATE_LIMITED: Final = SYNC_READS | {RequestClass.SCALE_WRITE, RequestClass.STATUS, RequestClass.EVENT}


class Limiter:
    """The limits of one request class, shared fairly between namespaces and HPAs.

    Hold `permit` for the whole request and call `throttle` for each attempt.
    """

    def __init__(self, request_class: RequestClass, qps: float, burst: int) -> None:
        permits = CONCURRENT_MAX.get(request_class)
        burst = max(burst, 1)
        self.permit: AbstractAsyncContextManager[None] = FairSemaphore(permits) if permits else nullcontext()
        self._bucket = FairRateLimiter(qps, burst) if qps > 0 and request_class in _RATE_LIMITED else None

    async def throttle(self) -> None:
        """Wait until the rate limit allows another request."""
        if self._bucket is not None:
            await self._bucket.wait()
