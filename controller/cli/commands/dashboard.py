"""`hpa-controller dashboard`: serve the web dashboard for a cluster."""

import argparse
import asyncio
import signal
import sys
import threading
import webbrowser
from contextlib import AsyncExitStack
from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from controller.cli.connection_flags import add_builtin_flags, add_connection_flags, build_location
from controller.cli.output import print_error, print_lines
from controller.tools.diagnosis.remedies import list_namespaces
from controller.tools.errors import EXIT_OK, UnreachableError, UsageError
from controller.util.flags import int_between, namespace

if TYPE_CHECKING:
    from controller.tools.client.permissions import PermissionReader
    from controller.tools.dashboard.model import DataSource, Detail, DetailQuery, Overview, OverviewQuery

USAGE: Final = "[-n NAMESPACE] [--port PORT] [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `dashboard`."""
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument(
        "-n",
        "--namespace",
        type=namespace,
        metavar="NAME",
        help="namespace to open; without an installed controller, no other namespace is read",
    )
    scope.add_argument(
        "-A", "--all-namespaces", action="store_true", help="show all namespaces (the default, if you may)"
    )
    parser.add_argument(
        "--port", type=int_between(0, 65535), default=0, help="port on 127.0.0.1 (default: any free port)"
    )
    parser.add_argument("--no-browser", action="store_true", help="print the URL without opening a browser")
    add_connection_flags(parser)
    add_builtin_flags(parser)


def run(args: argparse.Namespace) -> int:
    """Serve the dashboard until SIGINT or SIGTERM."""
    from controller.server.listener import BindError
    from controller.telemetry import log

    try:
        log.configure("error", "console")
        asyncio.run(_serve(args))
    except BindError as error:
        raise UsageError(str(error)) from error
    return EXIT_OK


async def _serve(args: argparse.Namespace) -> None:
    """Serve the dashboard until a signal arrives.

    Raises:
        BindError: The port is in use.
        ConfigurationError, ClusterUnreachable, CommandError: The cluster or the controller cannot be used.
    """
    from controller.server.auth import protect_routes
    from controller.server.listener import HttpListener
    from controller.tools.dashboard.routes import build_dashboard_routes

    stop = asyncio.Event()
    async with AsyncExitStack() as stack:
        routes = build_dashboard_routes(await _connect(args, stack))
        listener = HttpListener(f"127.0.0.1:{args.port}", protect_routes(routes), flag="--port")
        await listener.start()
        stack.push_async_callback(listener.stop)
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, stop.set)
        url = f"http://{listener.address}/" + (f"?namespace={args.namespace}" if args.namespace else "")
        print_lines(f"Dashboard: {url} (Ctrl-C to quit)")
        sys.stdout.flush()
        if not args.no_browser and sys.stdout.isatty():
            # The call blocks until some browsers exit.
            threading.Thread(target=webbrowser.open, args=(url,), daemon=True).start()
        await stop.wait()


async def _connect(args: argparse.Namespace, stack: AsyncExitStack) -> "DataSource":
    """Return a source for the installed controller, or else for the HPAs' status."""
    from controller.tools.client.client import connect_cluster, connect_controller, describe_fallback
    from controller.tools.client.dashboard import RemoteSource
    from controller.tools.client.local import LocalClient
    from controller.tools.client.permissions import PermissionReader
    from controller.tools.client.status_dashboard import StatusSource

    location = build_location(args)
    cluster = None if location.address else await stack.enter_async_context(connect_cluster(location))
    permissions = PermissionReader(None if cluster is None else cluster[1])
    remote = RemoteSource(partial(connect_controller, location, cluster))
    try:
        await remote.check()
    except UnreachableError as error:
        if cluster is None:
            raise
        local = LocalClient(*cluster, describe_fallback(error, location), location.builtin_flags)
    else:
        return _UserSource(remote, permissions)

    source = StatusSource(local, args.namespace or "")
    await source.check(fallback_namespace=local.namespace or "default")
    note = local.note
    if source.namespace and not args.namespace:
        note += f"; showing namespace {source.namespace}, because you may not list all (select another with -n)"
    print_error(f"note: {note}", EXIT_OK)
    return _UserSource(source, permissions)


class _UserSource:
    """A `DataSource` whose fixes respect the user's connection flags and permissions."""

    def __init__(self, source: "DataSource", permissions: "PermissionReader") -> None:
        self._source = source
        self._permissions = permissions

    async def get_overview(self, query: "OverviewQuery") -> "Overview":
        overview = await self._source.get_overview(query)
        namespaces = list_namespaces(key for finding in overview.findings for key in (finding.about, *finding.hpas))
        permissions = await self._permissions.read(namespaces)
        return replace(overview, findings=[item.for_user(permissions) for item in overview.findings])

    async def get_detail(self, key: str, query: "DetailQuery") -> "Detail":
        detail = await self._source.get_detail(key, query)
        permissions = await self._permissions.read(list_namespaces([key]))
        findings = [item.for_user(permissions) for item in detail.findings]
        return replace(
            detail, findings=findings, explanation=detail.explanation and detail.explanation.for_user(permissions)
        )
