"""The flags of `hpa-controller rules`."""

import argparse
from typing import Final

from controller.cli.flags import add_no_headers_flag, add_output_flag
from controller.cli.remote.flags import add_connection_flags, add_hpa_arguments
from controller.metrics.options import add_prometheus_flags

USAGE: Final = "[[NAMESPACE/]NAME] --prometheus-rules FILE --prometheus-url URL [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the command's flags. The Prometheus flags are the same as for `run`."""
    add_hpa_arguments(parser, nargs="?", help="run the queries of this HPA (default: list all metrics)")
    add_output_flag(parser)
    add_no_headers_flag(parser)
    add_prometheus_flags(parser.add_argument_group("Prometheus"))
    add_connection_flags(parser, allow_address=False)
