"""Fetch and poll JSON from a running controller, and map failures to exit codes."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from http import HTTPStatus
from typing import Any, Final, Protocol, TypeVar

import msgspec

from controller.analysis.explain.response import ErrorResponse
from controller.api.codec.errors import UNDECODABLE
from controller.cli.output import BAD_INPUT, DONE, NO, UNREACHED, complain
from controller.cli.remote.client import Controller, reached
from controller.cli.remote.location import ControllerLocation, NotReached
from controller.kube.errors import ConfigurationError


class Page(Protocol):
    """A response that may be incomplete, for example because it came from a standby replica."""

    @property
    def partial(self) -> str:
        """The reason the response is incomplete, or ""."""
        ...


T = TypeVar("T")
P = TypeVar("P", bound=Page)
WATCH_PERIOD_S: Final = 2.0


class Unanswered(Exception):
    """The controller returned an error or an undecodable response."""


def finished(asking: Coroutine[Any, Any, None]) -> int:
    """Run a command's coroutine, print any connection or response error, and return the exit code."""
    try:
        asyncio.run(asking)
    except ConfigurationError as error:
        return complain(f"{error}; or use --introspection-address HOST:PORT", BAD_INPUT)
    except NotReached as error:
        return complain(str(error), UNREACHED)
    except Unanswered as error:
        return complain(str(error), NO)
    return DONE


async def asked(controller: Controller, path: str, response_type: type[T]) -> tuple[bytes, T]:
    """GET a percent-encoded path and return the raw and decoded body.

    Raises:
        UnreachableError: The request failed.
        ResponseError: The status is not 200, or the body does not match `response_type`.
    """
    status, body = await controller.get(path)
    if status != HTTPStatus.OK:
        try:
            said = msgspec.json.decode(body, type=ErrorResponse).error
        except UNDECODABLE:
            said = f"HTTP status {status}"
            if status == HTTPStatus.NOT_FOUND:
                said += "; check that this is the controller's --introspection-bind-address"
        raise Unanswered(f"{controller.where}: {said}")
    try:
        return body, msgspec.json.decode(body, type=response_type)
    except UNDECODABLE as error:
        raise Unanswered(
            f"{controller.where}: cannot decode the response: {error}; use the same version as the controller"
        ) from error


async def answers(
    whereabouts: ControllerLocation,
    ask: Callable[[Controller], Awaitable[tuple[bytes, P]]],
    *,
    watch: bool,
    lost: Callable[[str], None],
) -> AsyncIterator[tuple[bytes, P]]:
    """Yield the result of `fetch` once, or every `WATCH_PERIOD_S` if `watch` is set.

    After the first response, errors go to `on_error` and the leader is looked up again. A watch therefore survives a
    restart or failover.

    Raises:
        ConfigurationError, UnreachableError, ResponseError: The first request failed.
    """
    answered = False
    while True:
        try:
            async with reached(whereabouts) as controller:
                partial = ""
                while not partial:  # After a partial response, the leader may have changed.
                    found = await ask(controller)
                    answered, partial = True, found[1].partial
                    yield found
                    if not watch:
                        return
                    await asyncio.sleep(WATCH_PERIOD_S)
        except (ConfigurationError, NotReached, Unanswered) as error:
            if not answered:
                raise
            lost(str(error))
            await asyncio.sleep(WATCH_PERIOD_S)


class Losses:
    """Prints watch errors to standard error, skipping consecutive duplicates."""

    def __init__(self) -> None:
        self._told = ""

    def __call__(self, why: str) -> None:
        """Report a failed request."""
        if why != self._told:
            complain(f"{why}; retrying", UNREACHED)
        self._told = why

    def over(self) -> None:
        """Forget the last error after a successful request."""
        self._told = ""
