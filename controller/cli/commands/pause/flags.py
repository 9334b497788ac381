"""The flags of `pause` and `resume`."""

import argparse
from typing import Final

from controller.cli.flags import add_output_flag
from controller.cli.remote.flags import (
    add_connection_flags,
    add_hpa_arguments,
)
from controller.util.flags import positive_duration

USAGE: Final = "[NAMESPACE/]NAME [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `pause` or `resume`."""
    add_hpa_arguments(parser)
    if parser.get_default("command") == "pause":
        parser.add_argument(
            "--direction", choices=("up", "down", "both"), default="both", help="direction to pause (default both)"
        )
        parser.add_argument(
            "--for",
            dest="duration_ns",
            type=positive_duration,
            metavar="DURATION",
            help="resume automatically after this time, such as 2h (default: never)",
        )
    add_output_flag(parser)
    add_connection_flags(parser, allow_address=False)
