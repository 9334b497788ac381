"""Read and patch the controller's modes ConfigMap."""

from collections.abc import AsyncIterator, Mapping
from contextlib import suppress

import msgspec

from controller.api.codec.objects import ConfigMap
from controller.cli.remote.client import connect_cluster
from controller.cli.remote.location import RESPONSE, ControllerLocation, LeaseInfo, UnreachableError, find_lease
from controller.kube.errors import ApiError, NotFound
from controller.kube.flowcontrol import RequestClass
from controller.kube.leaderelection.elector import AlwaysLeading
from controller.kube.rest.client import RestClient
from controller.kube.rest.error_mapping import decode_response
from controller.reconciler.modes import MODE_KEY, MODES_ANNOTATION, Mode, Modes, parse_modes


class ConfigMapNotFoundError(Exception):
    """The modes ConfigMap does not exist."""


class ModesResult(msgspec.Struct, frozen=True):
    """The modes in the ConfigMap.

    Attributes:
        notes: Possible mistakes, such as a namespace that does not exist.
        error: Set if the leader is known to ignore this ConfigMap.
    """

    modes: Modes
    notes: tuple[str, ...] = ()
    error: str = ""


async def get_modes(location: ControllerLocation, name: str) -> ModesResult:
    """Read the ConfigMap `name`. Raises the same errors as `set_mode`."""
    async with connect_cluster(location) as (_, client):
        namespace = await _find_namespace(client, location)
        modes = _decode_modes(await _get(client, namespace, name))
        lease = await _try_find_lease(client, location, namespace)
        return ModesResult(modes, error="" if lease is None else _check_leader(lease, name))


async def set_mode(location: ControllerLocation, name: str, mode: Mode, namespaces: tuple[str, ...]) -> ModesResult:
    """Set the mode of some namespaces, or the global mode if `namespaces` is empty.

    Setting the global mode removes the per-namespace modes, except that a freeze keeps them.

    Raises:
        ConfigurationError: There is no usable kubeconfig.
        UnreachableError: A request failed, or the controller's namespace cannot be found.
        ConfigMapNotFoundError: The ConfigMap does not exist.
    """
    async with connect_cluster(location, AlwaysLeading()) as (_, client):
        namespace = await _find_namespace(client, location)
        before = _decode_data(await _get(client, namespace, name))
        data: dict[str, str | None] = {f"{MODE_KEY}.{target}": mode for target in namespaces}
        if not namespaces:
            override_keys = [key for key in before if key.startswith(f"{MODE_KEY}.")]
            data = {MODE_KEY: mode} | ({} if mode == "freeze" else dict.fromkeys(override_keys))
        body = msgspec.json.encode({"data": data})
        response = await client.call(
            lambda api: api.core_v1.patch_namespaced_config_map(
                name, namespace, body, _content_type="application/merge-patch+json"
            ),
            RequestClass.STATUS,
        )
        modes, lease = _decode_modes(response), await _try_find_lease(client, location, namespace)
        notes = [note async for note in _check_namespaces(client, namespaces)]
        if lease is not None and not lease.namespace:
            notes.append(
                f"Lease {namespace}/{location.lease_name} not found: this change has no effect unless the "
                "controller runs with --leader-elect=false"
            )
        if mode != "freeze" and namespaces and modes.default == "freeze":
            notes.append(f"{', '.join(namespaces)}: still under the global freeze; `promote --all` lifts it")
        return ModesResult(modes, tuple(notes), "" if lease is None else _check_leader(lease, name))


async def _try_find_lease(client: RestClient, location: ControllerLocation, namespace: str) -> LeaseInfo | None:
    """Return the Lease in the ConfigMap's namespace, or None if it cannot be read."""
    with suppress(ApiError, UnreachableError):
        return await find_lease(client, msgspec.structs.replace(location, lease_namespace=namespace))
    return None


def _check_leader(lease: LeaseInfo, name: str) -> str:
    """Return an error if the leader's Lease annotation shows that it ignores this ConfigMap, otherwise ""."""
    configured = lease.annotations.get(MODES_ANNOTATION)
    if not lease.identity or configured is None or configured == name:
        return ""
    started = f"with --modes-configmap={configured}" if configured else "without --modes-configmap"
    return f"these modes have no effect: the leader {lease.identity} was started {started}"


async def _check_namespaces(client: RestClient, namespaces: tuple[str, ...]) -> AsyncIterator[str]:
    """Yield a note for each missing namespace. This is not an error, because it may be created later."""
    for namespace in namespaces:
        try:
            await client.call(lambda api: api.core_v1.read_namespace(namespace), RequestClass.DISCOVERY)  # noqa: B023
        except NotFound:
            yield f"namespace {namespace} not found"
        except ApiError:
            return  # The user may lack permission to get namespaces.


def _decode_modes(body: bytes) -> Modes:
    return parse_modes(_decode_data(body))


def _decode_data(body: bytes) -> Mapping[str, str]:
    return decode_response(body, ConfigMap, RESPONSE).data or {}


async def _get(client: RestClient, namespace: str, name: str) -> bytes:
    try:
        return await client.call(
            lambda api: api.core_v1.read_namespaced_config_map(name, namespace), RequestClass.DISCOVERY
        )
    except NotFound as error:
        raise ConfigMapNotFoundError(
            f"ConfigMap {namespace}/{name} not found; run `kubectl -n {namespace} create configmap {name}` "
            "and start the controller with --modes-configmap (chart value modesConfigMap)"
        ) from error


async def _find_namespace(client: RestClient, location: ControllerLocation) -> str:
    """Return the namespace of the ConfigMap, which is the namespace of the Lease."""
    if location.lease_namespace:
        return location.lease_namespace
    namespace = (await find_lease(client, location)).namespace
    if not namespace:
        raise UnreachableError(
            f"Lease {location.lease_name} not found; specify the controller's namespace with --lease-namespace"
        )
    return namespace
