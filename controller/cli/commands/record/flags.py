"""The flags of `record`."""

import argparse

from controller.cli.flags import add_output_flag
from controller.cli.overwrite import output_file_or_stdout
from controller.cli.remote.flags import (
    add_connection_flags,
    add_hpa_arguments,
)
from controller.util.flags import seconds

USAGE = "[NAMESPACE/]NAME [-n NAMESPACE] [--for DURATION] [--output-file FILE] [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `record`."""
    add_hpa_arguments(parser)
    parser.add_argument(
        "--for",
        type=seconds,
        default=None,
        dest="duration_s",
        metavar="DURATION",
        help="stop after this duration, such as 10m (default: until Ctrl-C)",
    )
    parser.add_argument(
        "--output-file",
        type=output_file_or_stdout,
        metavar="FILE",
        help="output file, compressed if it ends in .gz; - for standard output (default NAMESPACE-NAME-TIME.jsonl.gz)",
    )
    add_output_flag(parser)
    add_connection_flags(parser)
