"""Read and update the scale subresource of any kind, like client-go's `scale` package."""

from collections.abc import Callable
from typing import Final

import msgspec

from controller.api.codec.errors import DecodeError
from controller.api.codec.scales import decode_scale, serialize_scale
from controller.api.observed import Scale, ScaleFailure
from controller.api.spec import Reference
from controller.kube.discovery import Discovery, Resource
from controller.kube.errors import ApiError, NotFound
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient
from controller.kube.rest.urls import path_of

WATCHED: Final[dict[tuple[str, str], Resource]] = {
    ("apps", "Deployment"): Resource("apps", "v1", "deployments"),
    ("apps", "ReplicaSet"): Resource("apps", "v1", "replicasets"),
    ("apps", "StatefulSet"): Resource("apps", "v1", "statefulsets"),
    ("", "ReplicationController"): Resource("", "v1", "replicationcontrollers"),
}
"""Kinds that every cluster serves under these names, and whose scale follows from the object itself."""


class ScaleClient:
    """An uncached client for scale subresources."""

    def __init__(self, client: RestClient, discovery: Discovery) -> None:
        self._client = client
        self._discovery = discovery

    async def get(self, namespace: str, target: Reference) -> Scale | ScaleFailure:
        """Return the target's scale or the failure to read it, like upstream's `scaleForResourceMappings`."""
        try:
            group = group_of(target.api_version)
        except ValueError as error:
            return ScaleFailure(f"invalid scale target reference: {error}", "spec")
        try:
            resources = await self._resources(group, target.kind)
        except ApiError as error:
            return ScaleFailure(f"unable to determine resource for scale target: {error}")
        problem = ""
        for resource in resources:
            try:
                return await self._get(namespace, target.name, resource)
            except ApiError as error:
                problem = problem or str(error)
        return ScaleFailure(problem or "unrecognized resource")

    async def update(
        self, namespace: str, target: Reference, scale: Scale, replicas: int, may_send: Callable[[], None]
    ) -> str:
        """Set the replicas, and return the new resourceVersion (empty if the response is malformed).

        Raises:
            Conflict: The target changed after `scale` was read.
            ApiError: The request failed.
            NotSent: The Lease check or `may_send` stopped the request.
        """
        group = group_of(target.api_version)
        first: ApiError | None = None
        for resource in await self._resources(group, target.kind):
            body = msgspec.json.encode(
                serialize_scale(
                    resource.scale_api_version, resource.scale_kind, namespace, target.name, scale, replicas
                )
            )
            try:
                answer = await self._client.write(
                    "PUT",
                    _path(namespace, target.name, resource),
                    RequestClass.SCALE,
                    body,
                    may_send=may_send,
                )
            except NotFound as error:
                first = first or error
                continue
            try:
                return decode_scale(answer).version
            except DecodeError:
                return ""
        try:
            raise first or ApiError("unrecognized resource")
        finally:
            del first  # its traceback keeps this frame

    async def _resources(self, group: str, kind: str) -> list[Resource]:
        watched = WATCHED.get((group, kind))
        return [watched] if watched is not None else await self._discovery.resources(group, kind)

    async def _get(self, namespace: str, name: str, resource: Resource) -> Scale:
        traffic = RequestClass.SCALE if resource in WATCHED.values() else RequestClass.CUSTOM_SCALE
        try:
            body = await self._client.get(_path(namespace, name, resource), traffic)
        except NotFound as error:
            if resource.scalable:
                raise
            # All that the server says is that it could not find the requested resource.
            text = f"{resource.qualified} cannot be scaled: they have no scale subresource"
            raise NotFound(text, error.status, error.reason) from error
        try:
            return decode_scale(body)
        except DecodeError as error:
            raise ApiError(f"the scale of {resource.qualified} {name!r} cannot be decoded: {error}") from error


def group_of(api_version: str) -> str:
    """The group of an apiVersion; the core group is empty (§4.1).

    Raises:
        ValueError: more than one slash.
    """
    match api_version.count("/"):
        case 0:
            return ""
        case 1:
            return api_version.partition("/")[0]
        case _:
            raise ValueError(f"unexpected GroupVersion string: {api_version}")


def _path(namespace: str, name: str, resource: Resource) -> str:
    return resource.path + path_of("namespaces", namespace, resource.plural, name, "scale")
