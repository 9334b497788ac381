"""Metrics that belong to no object, from external.metrics.k8s.io (§18.5)."""

from collections.abc import Callable
from typing import Final

from controller.api import selectors
from controller.api.codec.errors import DecodeError
from controller.api.codec.samples import decode_external_values
from controller.api.observed import ExternalReading, ReadFailure
from controller.kube.errors import ApiError, NotFound
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient
from controller.kube.rest.urls import path_of
from controller.metrics.cache import SingleFlightCache
from controller.metrics.client import Answer, ExternalQuery, MetricNotFound, MetricQuery

_PREFIX: Final = path_of("apis", "external.metrics.k8s.io", "v1beta1", "namespaces")


class ExternalMetricsClient:
    """Answers ExternalQuestions."""

    def __init__(self, client: RestClient, time_s: Callable[[], float], fresh_s: float) -> None:
        """`fresh_s`: how long an answer is shared."""
        self._client = client
        self._answers: SingleFlightCache[ExternalQuery, ExternalReading] = SingleFlightCache(self._ask, time_s, fresh_s)

    async def read(self, question: MetricQuery) -> Answer:
        """See MetricsClient."""
        if not isinstance(question, ExternalQuery):
            return ReadFailure("external.metrics.k8s.io has no such metrics")
        try:
            return await self._answers.get(question)
        except DecodeError as error:
            return ReadFailure(f"the answer cannot be understood: {error}")
        except NotFound as error:
            return MetricNotFound(str(error))
        except ApiError as error:
            return ReadFailure(str(error))

    async def close(self) -> None:
        """See MetricsClient; the client is not ours to close."""

    async def _ask(self, question: ExternalQuery) -> ExternalReading:
        metric = question.metric
        text = "" if metric.selector is None else selectors.from_object(metric.selector).text
        query = {"labelSelector": text} if text else {}
        # Upstream's client takes the name for a resource, and asks for all resources in lower case.
        path = _PREFIX + path_of(question.namespace, metric.name.lower())
        return decode_external_values(await self._client.get(path, RequestClass.EXTERNAL_METRICS, query=query))
