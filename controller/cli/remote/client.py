"""An HTTP client for the leader's introspection endpoints, by address or through a port-forward."""

import os
import random
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any, Final

import aiohttp

from controller.cli.remote.location import DIRECT, ControllerLocation, NotReached, find
from controller.kube import port_forward
from controller.kube.config import RestConfig, load
from controller.kube.errors import ApiError, AuthError
from controller.kube.leaderelection.elector import ReadOnly
from controller.kube.leaderelection.leadership import Leadership
from controller.kube.rest.client import RestClient
from controller.kube.rest.connection import Connection
from controller.kube.rest.error_mapping import describe_failure
from controller.util.clock import SystemClock

TIMEOUT_S: Final = 30.0


class Controller:
    """A connection to a running controller.

    Attributes:
        name: The address or pod, for error messages.
        namespace: The kubeconfig's namespace, or "" for a direct connection.
    """

    def __init__(
        self, where: str, http: aiohttp.ClientSession | None, connection: Connection | None, door: Any
    ) -> None:
        self.where = where
        self.namespace = connection.access.namespace if connection is not None else ""
        self._http = http
        self._connection = connection
        self._door = door

    async def get(self, path: str) -> tuple[int, bytes]:
        """GET a percent-encoded path and return the status and body, or raise `UnreachableError`."""
        with self._asking():
            if self._http is None:
                assert self._connection is not None  # noqa: S101  # Set if there is no HTTP session.
                return await port_forward.get(self._connection, self._door, path, TIMEOUT_S)
            async with self._http.get(path) as answer:
                return answer.status, await answer.read()

    @asynccontextmanager
    async def stream(self, path: str, silence_s: float) -> AsyncIterator[tuple[int, AsyncIterator[bytes]]]:
        """GET a percent-encoded path and yield the status and an iterator over the body's chunks.

        Raises:
            UnreachableError: The connection failed, or no data arrived for `idle_timeout_s`.
        """
        with self._asking():
            if self._http is None:
                assert self._connection is not None  # noqa: S101  # Set if there is no HTTP session.
                async with port_forward.stream(self._connection, self._door, path, silence_s) as found:
                    yield found
                return
            timeout = aiohttp.ClientTimeout(total=None, sock_connect=TIMEOUT_S, sock_read=silence_s)
            async with self._http.get(path, timeout=timeout) as answer:
                yield answer.status, answer.content.iter_any()

    @contextmanager
    def _asking(self) -> Iterator[None]:
        try:
            yield
        except AuthError as error:
            raise NotReached(
                f"cannot reach {self.where}: {error}; you need get and create permissions on pods/portforward"
            ) from error
        except ApiError as error:
            raise NotReached(f"cannot reach {self.where}: {error}") from error
        except (aiohttp.ClientError, TimeoutError, OSError, UnicodeError) as error:
            raise NotReached(
                f"cannot reach {self.where}: {describe_failure(error)}; check that the controller is running "
                "and that the port matches its --introspection-bind-address"
            ) from error


@asynccontextmanager
async def reached(whereabouts: ControllerLocation) -> AsyncIterator[Controller]:
    """Yield a client for the given address, or else for the leader in the cluster.

    Raises:
        UnreachableError: The controller cannot be found.
        ConfigurationError: There is no usable kubeconfig.
    """
    if whereabouts.address:
        async with aiohttp.ClientSession(
            f"http://{whereabouts.address}", trust_env=False, timeout=aiohttp.ClientTimeout(total=TIMEOUT_S)
        ) as http:
            yield Controller(whereabouts.address, http, None, None)
        return
    async with connected(whereabouts) as (connection, client):
        yield await holder(connection, client, whereabouts)


@asynccontextmanager
async def connected(
    whereabouts: ControllerLocation, leadership: Leadership | None = None
) -> AsyncIterator[tuple[Connection, RestClient]]:
    """Yield an API server client, which is read-only unless `leadership` is given.

    Raises:
        UnreachableError: The block raised an `ApiError`.
        ConfigurationError: There is no usable kubeconfig.
    """
    access = load(whereabouts.kubeconfig or None, environment=os.environ, context=whereabouts.context or None)
    connection = Connection(access, SystemClock())
    try:
        yield (
            connection,
            RestClient(
                connection,
                leadership=leadership or ReadOnly(),
                random=random.SystemRandom().random,
                answered=lambda *_: None,
            ),
        )
    except ApiError as error:
        raise _by(access, error) from error
    finally:
        await connection.close()


async def holder(connection: Connection, client: RestClient, whereabouts: ControllerLocation) -> Controller:
    """Return a client that port-forwards to the leader's pod, or raise `UnreachableError`."""
    try:
        door = await find(client, whereabouts)
    except ApiError as error:
        raise _by(connection.access, error, f"; or {DIRECT}" if isinstance(error, AuthError) else "") from error
    return Controller(f"the controller in {door}", None, connection, door)


def _by(access: RestConfig, error: ApiError, remedy: str = "") -> NotReached:
    return NotReached(f"API server {access.server} ({access.source}): {error}{remedy}")
