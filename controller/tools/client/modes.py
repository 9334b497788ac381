"""Find, read and update the controller's modes ConfigMap."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

import msgspec
import tenacity

from controller.api.codec.objects import ConfigMap
from controller.kube.errors import AuthError, Conflict, NotFound
from controller.kube.flowcontrol import RequestClass
from controller.kube.leaderelection.elector import AlwaysLeading
from controller.kube.rest.client import RestClient
from controller.kube.rest.connection import Connection
from controller.kube.rest.error_mapping import decode_response
from controller.reconciler.modes import DEFAULT_CONFIG_MAP, MODE_KEY, MODES_ANNOTATION, Modes, parse_modes
from controller.tools.client.client import check_namespace, connect_cluster, connect_controller
from controller.tools.client.location import RESPONSE, LeaseInfo, find_lease
from controller.tools.client.options import ControllerLocation
from controller.tools.client.request import get_json
from controller.tools.errors import ResponseError, UnreachableError
from controller.tools.introspection.routes.modes import MODES_PATH, ModesSource
from controller.util.clock import SystemClock

_ATTEMPTS_MAX: Final = 5
_PREVIOUS: Final = "previous."
"""The prefix of the keys that hold the modes from before a freeze. The controller ignores them."""


class ModesResult(msgspec.Struct, frozen=True):
    """The modes after a command.

    Attributes:
        is_watched: Whether a running controller is known to use the ConfigMap.
        unverified: The namespaces whose existence the user has no permission to check.
    """

    source: ModesSource
    modes: Modes
    has_changed: bool
    is_watched: bool
    unverified: tuple[str, ...]


async def run_command(
    location: ControllerLocation, name: str, command: str, namespaces: Sequence[str], *, dry_run: bool
) -> ModesResult:
    """Apply a command to the ConfigMap, creating it if needed. An empty `name` selects the controller's ConfigMap.

    Raises:
        ConfigurationError: There is no usable kubeconfig.
        UnreachableError: A request failed, or the controller's namespace cannot be found.
        ResponseError: The controller ignores the ConfigMap. Nothing was changed.
        UsageError: A namespace does not exist. Nothing was changed.
    """
    async with connect_cluster(location, AlwaysLeading()) as (connection, client):
        source, is_watched = await _find_source(connection, client, location, name)
        retrying = tenacity.AsyncRetrying(
            retry=tenacity.retry_if_exception_type(Conflict),
            stop=tenacity.stop_after_attempt(_ATTEMPTS_MAX),
            reraise=True,
        )
        async for attempt in retrying:
            with attempt:
                before, version = await _read(client, source)
                # The entry of a deleted namespace must remain editable.
                added = [item for item in namespaces if f"{MODE_KEY}.{item}" not in before]
                unverified = tuple([item for item in added if not await check_namespace(client, item)])
                after = apply_command(command, before, namespaces)
                if after != before and not dry_run:
                    await _write(client, source, dict.fromkeys(before) | after, version)
        return ModesResult(source, parse_modes(after), after != before, is_watched, unverified)


async def _find_source(
    connection: Connection, client: RestClient, location: ControllerLocation, name: str
) -> tuple[ModesSource, bool]:
    """Return the ConfigMap, and whether the Lease or the controller confirms that it is in use."""
    try:
        lease = await find_lease(client, location)
    except AuthError:
        if not location.lease_namespace:
            raise
        lease = LeaseInfo()
    watched = None
    if lease.identity and MODES_ANNOTATION in lease.annotations and not lease.is_expired(SystemClock().now().wall_ns):
        watched = ModesSource(lease.namespace, lease.annotations[MODES_ANNOTATION])
    else:
        with suppress(UnreachableError, ResponseError):
            async with connect_controller(location, (connection, client)) as controller:
                _, watched = await get_json(controller, MODES_PATH, ModesSource)
    if watched is None:
        if not (namespace := location.lease_namespace or lease.namespace):
            raise UnreachableError(
                f"Lease {location.lease_name} not found; specify the controller's namespace with --lease-namespace"
            )
        return ModesSource(namespace, name or lease.annotations.get(MODES_ANNOTATION) or DEFAULT_CONFIG_MAP), False
    if not watched.name and watched.has_shadow_flag:
        raise ResponseError("hpa-controller is in shadow mode and scales nothing, so its modes have no effect")
    if not watched.name:
        raise ResponseError(
            "modes are disabled: the controller runs without --modes-configmap (chart value modesConfigMap)"
        )
    if name not in ("", watched.name):
        raise ResponseError(f"the controller ignores ConfigMap {name}; use --modes-configmap={watched.name}")
    return watched, True


async def _read(client: RestClient, source: ModesSource) -> tuple[Mapping[str, str], str | None]:
    """Return the data and the resourceVersion, which is None if the ConfigMap does not exist."""
    try:
        body = await client.call(
            lambda api: api.core_v1.read_namespaced_config_map(source.name, source.namespace), RequestClass.DISCOVERY
        )
    except NotFound:
        return {}, None
    config_map = decode_response(body, ConfigMap, RESPONSE)
    return config_map.data or {}, config_map.metadata.resource_version


async def _write(client: RestClient, source: ModesSource, data: Mapping[str, str | None], version: str | None) -> None:
    """Create or patch the ConfigMap. Raise `Conflict` if it changed since it was read."""
    body = msgspec.json.encode({"metadata": {"name": source.name, "resourceVersion": version}, "data": data})
    if version is None:
        await client.call(
            lambda api: api.core_v1.create_namespaced_config_map(source.namespace, body), RequestClass.STATUS
        )
    else:
        await client.call(
            lambda api: api.core_v1.patch_namespaced_config_map(
                source.name, source.namespace, body, _content_type="application/merge-patch+json"
            ),
            RequestClass.STATUS,
        )


def apply_command(command: str, before: Mapping[str, str], namespaces: Sequence[str]) -> dict[str, str]:
    """Return the data after a command. No `namespaces` means `--all`.

    `command` is `write`, `shadow`, `freeze`, `unfreeze`, or `modes` to change nothing. Setting all namespaces to
    `write` or `shadow` removes the modes of individual namespaces. A freeze keeps them.
    """
    data = dict(before)
    if command in ("write", "shadow") and not namespaces:
        data = {key: value for key, value in data.items() if not key.removeprefix(_PREVIOUS).startswith(f"{MODE_KEY}.")}
    for key in [f"{MODE_KEY}.{namespace}" for namespace in namespaces] or [MODE_KEY]:
        is_frozen = data.get(key, "").strip() == "freeze"
        match command:
            case "freeze" if not is_frozen:
                data[_PREVIOUS + key] = data.get(key, "")
                data[key] = "freeze"
            case "unfreeze" if is_frozen:
                del data[key]
                if previous := data.pop(_PREVIOUS + key, ""):
                    data[key] = previous
            case "write" | "shadow":
                data[key] = command
                data.pop(_PREVIOUS + key, None)
            case _:
                pass
    return data
