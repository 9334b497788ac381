"""`hpa-controller dashboard`: serve the web dashboard for a cluster or for recordings."""

import argparse
from typing import Final

from controller.cli.output import EXIT_USAGE, print_error
from controller.cli.remote.flags import add_connection_flags, int_between
from controller.util.flags import file_path, namespace

USAGE: Final = "[RECORDING...] [-n NAMESPACE] [--port PORT] [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `dashboard`."""
    parser.add_argument(
        "paths",
        nargs="*",
        type=file_path,
        metavar="RECORDING",
        help="files or directories to show instead of a cluster",
    )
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
    from controller.analysis.recording.lines import RecordingError  # noqa: PLC0415 - keeps --help fast
    from controller.cli.commands.dashboard.recordings import load_recordings  # noqa: PLC0415
    from controller.cli.commands.dashboard.serve import serve  # noqa: PLC0415
    from controller.cli.remote.request import run_request  # noqa: PLC0415
    from controller.server.listener import BindError  # noqa: PLC0415
    from controller.telemetry import log  # noqa: PLC0415

    log.configure("error", "text")
    try:
        return run_request(serve(args, load_recordings(args.paths) if args.paths else None))
    except (BindError, RecordingError) as error:
        return print_error(str(error), EXIT_USAGE)
