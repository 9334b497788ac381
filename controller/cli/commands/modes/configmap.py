"""Read and patch the controller's modes ConfigMap."""

from collections.abc import AsyncIterator, Mapping
from contextlib import suppress

import msgspec

from controller.api.codec.objects import ConfigMap
from controller.cli.remote.client import connected
from controller.cli.remote.location import ANSWER, ControllerLocation, Held, NotReached, lease
from controller.kube.errors import ApiError, NotFound
from controller.kube.flowcontrol import RequestClass
from controller.kube.leaderelection.elector import AlwaysLeading
from controller.kube.rest.client import RestClient
from controller.kube.rest.error_mapping import decode_response
from controller.kube.rest.urls import path_of
from controller.reconciler.modes import MODE_KEY, MODES_ANNOTATION, Mode, Modes, parse_modes


class NoModes(Exception):
    """The modes ConfigMap does not exist."""


class Said(msgspec.Struct, frozen=True):
    """The modes in the ConfigMap.

    Attributes:
        notes: Possible mistakes, such as a namespace that does not exist.
        error: Set if the leader is known to ignore this ConfigMap.
    """

    modes: Modes
    doubts: tuple[str, ...] = ()
    unheard: str = ""


async def read(whereabouts: ControllerLocation, name: str) -> Said:
    """Read the ConfigMap `name`. Raises the same errors as `set_mode`."""
    async with connected(whereabouts) as (_, client):
        namespace = await _namespace(client, whereabouts)
        modes = _modes(await _get(client, namespace, name))
        held = await _held(client, whereabouts, namespace)
        return Said(modes, unheard="" if held is None else _unheard(held, name))


async def change(whereabouts: ControllerLocation, name: str, mode: Mode, namespaces: tuple[str, ...]) -> Said:
    """Set the mode of some namespaces, or the global mode if `namespaces` is empty.

    Setting the global mode removes the per-namespace modes, except that a freeze keeps them.

    Raises:
        ConfigurationError: There is no usable kubeconfig.
        UnreachableError: A request failed, or the controller's namespace cannot be found.
        ConfigMapNotFoundError: The ConfigMap does not exist.
    """
    async with connected(whereabouts, AlwaysLeading()) as (_, client):
        namespace = await _namespace(client, whereabouts)
        before = _data(await _get(client, namespace, name))
        data: dict[str, str | None] = {f"{MODE_KEY}.{chosen}": mode for chosen in namespaces}
        if not namespaces:
            own = [key for key in before if key.startswith(f"{MODE_KEY}.")]
            data = {MODE_KEY: mode} | ({} if mode == "freeze" else dict.fromkeys(own))
        body = msgspec.json.encode({"data": data})
        answer = await client.write(
            "PATCH", _path(namespace, name), RequestClass.STATUS, body, content_type="application/merge-patch+json"
        )
        modes, held = _modes(answer), await _held(client, whereabouts, namespace)
        doubts = [doubt async for doubt in _mistyped(client, namespaces)]
        if held is not None and not held.namespace:
            doubts.append(
                f"Lease {namespace}/{whereabouts.lease_name} not found: this change has no effect unless the "
                "controller runs with --leader-elect=false"
            )
        if mode != "freeze" and namespaces and modes.default == "freeze":
            doubts.append(f"{', '.join(namespaces)}: still under the global freeze; `promote --all` lifts it")
        return Said(modes, tuple(doubts), "" if held is None else _unheard(held, name))


async def _held(client: RestClient, whereabouts: ControllerLocation, beside: str) -> Held | None:
    """Return the Lease in the ConfigMap's namespace, or None if it cannot be read."""
    with suppress(ApiError, NotReached):
        return await lease(client, msgspec.structs.replace(whereabouts, lease_namespace=beside))
    return None


def _unheard(held: Held, name: str) -> str:
    """Return an error if the leader's Lease annotation shows that it ignores this ConfigMap, otherwise ""."""
    obeyed = held.annotations.get(MODES_ANNOTATION)
    if not held.identity or obeyed is None or obeyed == name:
        return ""
    started = f"with --modes-configmap={obeyed}" if obeyed else "without --modes-configmap"
    return f"these modes have no effect: the leader {held.identity} was started {started}"


async def _mistyped(client: RestClient, namespaces: tuple[str, ...]) -> AsyncIterator[str]:
    """Yield a note for each missing namespace. This is not an error, because it may be created later."""
    for namespace in namespaces:
        try:
            await client.get(path_of("api", "v1", "namespaces", namespace), RequestClass.DISCOVERY)
        except NotFound:
            yield f"namespace {namespace} not found"
        except ApiError:
            return  # The user may lack permission to get namespaces.


def _modes(body: bytes) -> Modes:
    return parse_modes(_data(body))


def _data(body: bytes) -> Mapping[str, str]:
    return decode_response(body, ConfigMap, ANSWER).data or {}


async def _get(client: RestClient, namespace: str, name: str) -> bytes:
    try:
        return await client.get(_path(namespace, name), RequestClass.DISCOVERY)
    except NotFound as error:
        raise NoModes(
            f"ConfigMap {namespace}/{name} not found; run `kubectl -n {namespace} create configmap {name}` "
            "and start the controller with --modes-configmap (chart value modesConfigMap)"
        ) from error


async def _namespace(client: RestClient, whereabouts: ControllerLocation) -> str:
    """Return the namespace of the ConfigMap, which is the namespace of the Lease."""
    if whereabouts.lease_namespace:
        return whereabouts.lease_namespace
    namespace = (await lease(client, whereabouts)).namespace
    if not namespace:
        raise NotReached(
            f"Lease {whereabouts.lease_name} not found; specify the controller's namespace with --lease-namespace"
        )
    return namespace


def _path(namespace: str, name: str) -> str:
    return path_of("api", "v1", "namespaces", namespace, "configmaps", name)
