"""Fetch and poll JSON from a running controller."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from http import HTTPStatus
from typing import Final, TypeVar

import msgspec

from controller.api.codec.errors import UNDECODABLE
from controller.kube.errors import ConfigurationError
from controller.tools.client.client import ControllerClient, connect_cluster, connect_controller, describe_fallback
from controller.tools.client.options import ControllerLocation
from controller.tools.errors import ResponseError, UnreachableError
from controller.tools.explain.response import ExplainResponse
from controller.tools.summary import TopResponse
from controller.util.errors import ErrorResponse

T = TypeVar("T")
P = TypeVar("P", bound=TopResponse | ExplainResponse)
"""A response that may be partial, for example because it came from a standby replica."""
WATCH_PERIOD_S: Final = 2.0
STARTUP_RETRIES: Final = 20
"""The number of retries for a controller that is not syncing yet. They cover a Lease expiry and a sync period."""


async def get_json(controller: ControllerClient, path: str, response_type: type[T]) -> tuple[bytes, T]:
    """GET a percent-encoded path and return the raw and decoded body.

    Raises:
        UnreachableError: The request failed, or the controller does not watch the namespace.
        ResponseError: The status is not 200, or the body does not match `response_type`.
    """
    status, body = await controller.get(path)
    if status != HTTPStatus.OK:
        try:
            message = msgspec.json.decode(body, type=ErrorResponse).error
        except UNDECODABLE:
            message = f"HTTP status {status}"
            if status == HTTPStatus.NOT_FOUND:
                message += "; check that this is the controller's --introspection-bind-address"
        if status == HTTPStatus.MISDIRECTED_REQUEST:
            raise UnreachableError(message)
        raise ResponseError(f"{controller.name}: {message}", status)
    try:
        return body, msgspec.json.decode(body, type=response_type)
    except UNDECODABLE as error:
        raise ResponseError(
            f"{controller.name}: cannot decode the response: {error}; use the same version as the controller"
        ) from error


async def poll(
    location: ControllerLocation,
    fetch: Callable[[ControllerClient], Awaitable[tuple[bytes, P]]],
    *,
    watch: bool,
    on_error: Callable[[str], object],
) -> AsyncIterator[tuple[bytes, P]]:
    """Yield the result of `fetch` once, or every `WATCH_PERIOD_S` if `watch` is set.

    After the first response, the leader is looked up again after each error. A watch therefore survives a restart or
    failover. Errors go to `on_error`, without consecutive duplicates. If no controller can be
    reached at first, the responses are computed locally. A controller that is still taking over is given some time.

    Raises:
        ConfigurationError, UnreachableError, ResponseError: The first request failed.
    """
    has_response = False
    is_local = True
    last_error = ""
    retries = STARTUP_RETRIES
    while True:
        try:
            async with AsyncExitStack() as stack:
                controller, found, is_local = await _connect(stack, location, fetch, allow_local=is_local)
                while True:
                    has_response = True
                    last_error = ""
                    yield found
                    if not watch:
                        return
                    await asyncio.sleep(WATCH_PERIOD_S)
                    if found[1].partial:  # The leader may have changed.
                        break
                    found = await fetch(controller)
        except (ConfigurationError, UnreachableError, ResponseError) as error:
            is_starting = isinstance(error, ResponseError) and error.status == HTTPStatus.SERVICE_UNAVAILABLE
            if not has_response and (not is_starting or (retries := retries - 1) < 0):
                raise
            if str(error) != last_error:
                on_error(str(error))
            last_error = str(error)
            await asyncio.sleep(WATCH_PERIOD_S)


async def _connect(
    stack: AsyncExitStack,
    location: ControllerLocation,
    fetch: Callable[[ControllerClient], Awaitable[T]],
    *,
    allow_local: bool,
) -> tuple[ControllerClient, T, bool]:
    """Return a client, its first response and whether it is local. A port-forward fails only when it is used."""
    cluster = None if location.address else await stack.enter_async_context(connect_cluster(location))
    try:
        controller = await stack.enter_async_context(connect_controller(location, cluster))
        return controller, await fetch(controller), False
    except UnreachableError as error:
        if cluster is None or not allow_local:
            raise
        reason = describe_fallback(error, location)
    from controller.tools.client.local import LocalClient  # noqa: PLC0415 - imports most of the controller

    controller = LocalClient(*cluster, reason, location.builtin_flags)
    return controller, await fetch(controller), True
