"""Look up the HPAs and namespaces that a command line refers to."""

import argparse
from contextlib import suppress

from controller.api.codec.errors import DecodeError
from controller.api.codec.watched import decode_watched_autoscaler
from controller.api.objects import HorizontalPodAutoscaler
from controller.cli.connection_flags import build_location
from controller.kube.errors import ConfigurationError
from controller.kube.list_watch import Collection, list_objects
from controller.tools.client.client import check_namespace, connect_cluster
from controller.tools.errors import CommandError, UnreachableError, UsageError


async def check_selected_namespace(args: argparse.Namespace) -> None:
    """Raise `UsageError` if the arguments name a namespace that does not exist. Call this after an empty result."""
    namespace = (args.hpa or "").rpartition("/")[0] or args.namespace
    location = build_location(args)
    if namespace and not location.address:  # A controller's address may belong to another cluster than the kubeconfig.
        with suppress(ConfigurationError, UnreachableError):
            async with connect_cluster(location) as (_, client):
                await check_namespace(client, namespace)


async def list_hpas(args: argparse.Namespace) -> list[HorizontalPodAutoscaler]:
    """List the HPAs in `--namespace`, or else in the kubeconfig's namespace.

    Raises:
        ConfigurationError, UnreachableError, UsageError: The HPAs cannot be listed.
    """
    async with connect_cluster(build_location(args)) as (connection, client):
        namespace = args.namespace or connection.config.namespace or "default"
        hpas = []
        async for body in list_objects(client, Collection("horizontalpodautoscalers", namespace)):
            with suppress(DecodeError):
                hpas.append(decode_watched_autoscaler(body)[0])
        if not hpas:
            await check_namespace(client, namespace)
        return hpas


async def find_hpa_of_workload(args: argparse.Namespace) -> str:
    """Return `namespace/name` of the HPA that scales the `Kind/name` in `args.hpa`, or raise `CommandError`."""
    found = [hpa.key for hpa in await list_hpas(args) if f"{hpa.spec.target.kind}/{hpa.spec.target.name}" == args.hpa]
    if not found:
        raise CommandError(f"no HPA in this namespace scales {args.hpa}; see `kubectl get hpa -A`")
    if len(found) > 1:
        raise UsageError(f"several HPAs scale {args.hpa}; specify one of {', '.join(found)}")
    return found[0]
