"""Status writes of HPAs (§14.5).

The API server takes an object's metadata from the request, so the metadata that was read is sent back byte by byte.
"""

from collections.abc import Callable
from typing import Final

import msgspec

from controller.api.codec.status import serialize_status
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.status import Status
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient
from controller.kube.rest.urls import path_of

_NAMESPACES: Final = path_of("apis", "autoscaling", "v2", "namespaces")


class KubeStatusWriter:
    """The port `StatusWriter` over HTTP."""

    def __init__(self, client: RestClient) -> None:
        self._client = client

    async def write(self, autoscaler: HorizontalPodAutoscaler, status: Status, may_send: Callable[[], None]) -> None:
        """See ports.StatusWriter. The spec is left out: the server keeps its own."""
        path = _NAMESPACES + path_of(autoscaler.namespace, "horizontalpodautoscalers", autoscaler.name, "status")
        encoded = msgspec.json.encode(serialize_status(status))
        await self._client.write("PUT", path, RequestClass.STATUS, _body(autoscaler, encoded), may_send=may_send)


def _body(autoscaler: HorizontalPodAutoscaler, status: bytes) -> bytes:
    """As a text: a request that waits for its place keeps nothing else."""
    written = {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": msgspec.Raw(autoscaler.metadata),
        "status": msgspec.Raw(status),
    }
    return msgspec.json.encode(written)
