"""Flags shared by several commands."""

import argparse

from controller.api.gates import LATEST_VERSION, RELEASES, parse_emulated_version


def add_output_flag(parser: argparse.ArgumentParser, *extra_formats: str) -> None:
    """Add `-o`, which accepts `text`, `json` and any extra formats."""
    choices = ("text", "json", *extra_formats)
    parser.add_argument("-o", "--output", choices=choices, default="text", help="output format (default text)")


def add_emulated_version_flag(parser: argparse.ArgumentParser) -> None:
    """Add `--emulated-version` to a command that has no API server to take the version from."""
    parser.add_argument(
        "--emulated-version",
        type=parse_emulated_version,
        default=LATEST_VERSION,
        metavar="VERSION",
        help=f"Kubernetes version to emulate: {' or '.join(RELEASES)} (default {LATEST_VERSION})",
    )
