"""`hpa-controller dashboard`: serve the web dashboard for a cluster."""

import argparse
import asyncio
import signal
import sys
import threading
import webbrowser
from contextlib import AsyncExitStack
from functools import partial
from typing import TYPE_CHECKING, Final, cast

from controller.cli.connection_flags import add_connection_flags, build_location
from controller.cli.hints import qualify_commands
from controller.cli.output import print_error, print_lines
from controller.tools.errors import EXIT_OK, UnreachableError, UsageError
from controller.util.flags import int_between, namespace

if TYPE_CHECKING:
    from controller.manager.manager import Manager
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
    scope.add_argument("-A", "--all-namespaces", action="store_true", help="show all namespaces (the default)")
    parser.add_argument(
        "--port", type=int_between(0, 65535), default=0, help="port on 127.0.0.1 (default: any free port)"
    )
    parser.add_argument("--no-browser", action="store_true", help="print the URL without opening a browser")
    add_connection_flags(parser)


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
        source, shadow = await _connect(args, stack)
        routes = build_dashboard_routes(_QualifiedSource(source, args))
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
        await (stop.wait() if shadow is None else shadow.run(stop))


async def _connect(args: argparse.Namespace, stack: AsyncExitStack) -> "tuple[DataSource, Manager | None]":
    """Return a source for the installed controller, or for a local shadow controller that the caller must run."""
    from controller.manager.options import parse_options
    from controller.manager.wiring import build_manager
    from controller.tools.addon import Introspection
    from controller.tools.client.client import connect_cluster, connect_controller, describe_fallback
    from controller.tools.client.dashboard import RemoteSource

    location = build_location(args)
    cluster = None if location.address else await stack.enter_async_context(connect_cluster(location))
    remote = RemoteSource(partial(connect_controller, location, cluster))
    try:
        await remote.check()
    except UnreachableError as error:
        if cluster is None:
            raise
        reason = describe_fallback(error, location)
        print_error(f"running a read-only shadow controller locally; hpa-controller was not queried: {reason}", EXIT_OK)
        listeners = (f"--{name}-bind-address=0" for name in ("metrics", "health-probe", "introspection"))
        options = parse_options("--shadow", f"--namespaces={args.namespace or ''}", *listeners)
        manager = build_manager(options, cluster[0].config, Introspection)
        return cast("Introspection", manager.addon).dashboard, manager
    return remote, None


class _QualifiedSource:
    """A `DataSource` whose suggested commands have the user's connection flags."""

    def __init__(self, source: "DataSource", args: argparse.Namespace) -> None:
        self._source = source
        self._args = args

    async def get_overview(self, query: "OverviewQuery") -> "Overview":
        return qualify_commands(await self._source.get_overview(query), self._args)

    async def get_detail(self, key: str, query: "DetailQuery") -> "Detail":
        return qualify_commands(await self._source.get_detail(key, query), self._args)
