"""Options of `run` from flags."""

import argparse

from controller.manager.options import Options, add_flags, from_arguments


def parse_options(*flags: str) -> Options:
    """Parse and validate flags of `run`. Like argparse, exit if a flag is unknown or malformed."""
    parser = argparse.ArgumentParser(allow_abbrev=False)
    add_flags(parser)
    return from_arguments(parser.parse_args(flags))
