"""`hpa-controller lint`: validate HPA manifests offline and warn about common mistakes."""

import argparse
import sys

from controller.analysis.lint import lint, render
from controller.analysis.lint.load import LoadError
from controller.api.gates import GateError, parse_gates
from controller.cli.flags import add_emulated_version_flag, add_output_flag
from controller.cli.output import EXIT_FAILED, EXIT_OK, EXIT_USAGE, print_error, print_lines

USAGE = "-f FILE... [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `lint`."""
    parser.add_argument(
        "-f",
        "--filename",
        nargs="+",
        action="extend",
        required=True,
        metavar="FILE",
        help="YAML or JSON files, directories, or - for standard input",
    )
    parser.add_argument("-R", "--recursive", action="store_true", help="include subdirectories")
    add_output_flag(parser)
    add_emulated_version_flag(parser)
    parser.add_argument(
        "--feature-gates",
        default="",
        metavar="GATE=BOOL,…",
        help="API server feature gates that differ from the emulated version's defaults",
    )


def run(args: argparse.Namespace) -> int:
    """Print the findings. Return 1 if any document has errors."""
    try:
        gates = parse_gates(args.feature_gates, args.emulated_version)
        results = lint.lint_files(args.filename, sys.stdin.buffer, gates, recursive=args.recursive)
    except GateError as error:
        return print_error(f"--feature-gates: {error}", EXIT_USAGE)
    except LoadError as error:
        return print_error(str(error), EXIT_USAGE)
    print_lines(*(render.format_json_lines(results) if args.output == "json" else render.format_text(results)))
    return EXIT_FAILED if lint.has_errors(results) else EXIT_OK
