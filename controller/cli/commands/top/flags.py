"""The flags of `top`."""

import argparse
from typing import Final

from controller.api import selectors
from controller.cli.commands.top.table import SORT_PATHS, SORTS
from controller.cli.flags import add_no_headers_flag, add_output_flag
from controller.cli.remote.flags import (
    add_connection_flags,
    add_hpa_arguments,
)

USAGE: Final = "[[NAMESPACE/]NAME] [-n NAMESPACE | -A] [-l SELECTOR] [--sort-by KEY] [--watch] [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `top`."""
    add_hpa_arguments(parser, nargs="?", help="show only this HPA")
    parser.add_argument("-A", "--all-namespaces", action="store_true", help="list HPAs in all namespaces")
    parser.add_argument(
        "-l", "--selector", type=_parse_selector, default="", metavar="SELECTOR", help="label selector, such as app=web"
    )
    parser.add_argument(
        "--sort-by",
        type=lambda key: SORT_PATHS.get(key.strip("{}."), key.lower()),
        choices=SORTS,
        default="name",
        help="sort key (default name): ratio is value/target, change is the size of the rescale, "
        "scaled is the last scale time, and data is the sample age",
    )
    parser.add_argument("-w", "--watch", action="store_true", help="refresh the list continuously")
    add_output_flag(parser)
    add_no_headers_flag(parser)
    add_connection_flags(parser)


def _parse_selector(text: str) -> str:
    try:
        selectors.parse(text)
    except selectors.SelectorError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    return text
