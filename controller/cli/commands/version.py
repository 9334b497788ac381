"""`hpa-controller version`: print the version."""

import argparse

from controller.cli.output import EXIT_OK, print_lines
from controller.util.version import __version__

USAGE = ""


def add_flags(_: argparse.ArgumentParser) -> None:
    """Add nothing: this command has no flags."""


def run(_: argparse.Namespace) -> int:
    """Print the version."""
    print_lines(f"hpa-controller {__version__}")
    return EXIT_OK
