"""`kubectl hpa dashboard`: serve the web dashboard for a cluster."""

import argparse
import asyncio
import signal
import sys
import threading
import webbrowser
from typing import TYPE_CHECKING, Final

from controller.kube.errors import AuthError
from controller.util.exit_codes import EXIT_OK
from controller.util.flags import int_between, namespace
from kubectl_hpa.cli.connection_flags import add_builtin_flags, add_connection_flags, build_location
from kubectl_hpa.cli.output import print_lines
from kubectl_hpa.cli.prometheus_flags import add_prometheus_flags, print_note, read_server_settings
from kubectl_hpa.text.errors import UsageError

if TYPE_CHECKING:
    from kubectl_hpa.collect.session import Session

USAGE: Final = "[-n NAMESPACE] [--port PORT] [FLAGS]"


_PROBED_NAME: Final = "probe"
"""A request for one name tests the access without transferring all HPAs."""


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
    add_prometheus_flags(parser)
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
    from kubectl_hpa.collect.session import open_session
    from kubectl_hpa.dashboard.routes import serve_dashboard

    stop = asyncio.Event()
    async with (
        open_session(build_location(args), read_server_settings(args)) as session,
        serve_dashboard(session, await _choose_namespace(session, args.namespace or ""), args.port) as root,
    ):
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, stop.set)
        url = f"{root}?namespace={args.namespace}" if args.namespace else root
        print_lines(f"Dashboard: {url} (Ctrl-C to quit)")
        sys.stdout.flush()
        if not args.no_browser and sys.stdout.isatty():
            # The call blocks until some browsers exit.
            threading.Thread(target=webbrowser.open, args=(url,), daemon=True).start()
        await stop.wait()


async def _choose_namespace(session: "Session", wanted: str) -> str:
    """Return the only namespace to read, or "" for all, and tell the user about any limitation."""
    from controller.recorder.rows import TopQuery
    from kubectl_hpa.client.reader import ClusterReader
    from kubectl_hpa.collect.session import StatusFallback

    chosen = ""
    source = await session.ask_controller(TopQuery(name=_PROBED_NAME))
    if isinstance(source, StatusFallback):
        print_note(f"note: {source.note}")
        chosen = wanted

    try:
        await ClusterReader(session.cluster.client, chosen).read_hpas(_PROBED_NAME)
    except AuthError:
        chosen = wanted or session.namespace or "default"
        await ClusterReader(session.cluster.client, chosen).read_hpas(_PROBED_NAME)
        print_note(f"note: showing namespace {chosen}, because you may not list all (select another with -n)")
    return chosen
