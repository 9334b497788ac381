"""`hpa-controller modes`, `promote`, `demote` and `freeze`: show or change where the controller may write."""

import argparse
import asyncio
from collections.abc import Sequence
from typing import Final

from controller.cli.commands.modes import configmap
from controller.cli.output import EXIT_FAILED, EXIT_OK, EXIT_UNREACHABLE, EXIT_USAGE, print_error, print_lines
from controller.cli.remote.flags import add_connection_flags, build_location
from controller.cli.remote.location import UnreachableError
from controller.kube.errors import ConfigurationError
from controller.reconciler.modes import Mode, Modes
from controller.util.flags import is_namespace

USAGE: Final = "[NAMESPACE …] [FLAGS]"
_COMMANDS: Final[dict[str, Mode]] = {"promote": "write", "demote": "shadow", "freeze": "freeze"}
_DEFAULT_NAME: Final = "hpa-controller-modes"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags shared by the four commands."""
    command = parser.get_default("command")
    help_text = f"namespaces to {'show' if command == 'modes' else command}"
    if command in ("freeze", "modes"):
        help_text += " (default: all)"
    parser.add_argument("namespaces", nargs="*", metavar="NAMESPACE", help=help_text)
    if command != "modes":
        parser.add_argument("--all", action="store_true", help="apply to all namespaces, overriding their own modes")
    parser.add_argument(
        "--modes-configmap",
        default=_DEFAULT_NAME,
        metavar="NAME",
        help=f"name of the controller's modes ConfigMap (default {_DEFAULT_NAME})",
    )
    add_connection_flags(parser, allow_address=False)


def run(args: argparse.Namespace) -> int:
    """Show or change the modes."""
    mode = _COMMANDS.get(args.command)
    all_namespaces = getattr(args, "all", False)
    if args.namespaces and all_namespaces:
        return print_error(f"{args.command}: specify namespaces or --all, not both", EXIT_USAGE)
    if mode in ("write", "shadow") and not args.namespaces and not all_namespaces:
        return print_error(f"{args.command}: specify namespaces or --all", EXIT_USAGE)
    for namespace in args.namespaces:
        if not is_namespace(namespace):
            return print_error(f"{args.command}: invalid namespace name {namespace!r}", EXIT_USAGE)
    location, name = build_location(args), args.modes_configmap
    try:
        if mode is None:
            result = asyncio.run(configmap.get_modes(location, name))
        else:
            result = asyncio.run(configmap.set_mode(location, name, mode, tuple(args.namespaces)))
    except ConfigurationError as error:
        return print_error(str(error), EXIT_USAGE)
    except UnreachableError as error:
        return print_error(str(error), EXIT_UNREACHABLE)
    except configmap.ConfigMapNotFoundError as error:
        return print_error(str(error), EXIT_FAILED)
    print_lines(*_format_modes(result.modes, args.namespaces if mode is None else ()))
    for note in result.notes:
        print_error(f"note: {note}", EXIT_OK)
    return print_error(result.error, EXIT_FAILED) if result.error else EXIT_OK


def _format_modes(modes: Modes, namespaces: Sequence[str]) -> list[str]:
    """Format the effective mode of the given namespaces, or all configured modes if none are given."""
    if namespaces:
        return [f"{namespace:<24} {modes.mode_for(namespace)}" for namespace in namespaces]
    suffix = "  (overridden by the global freeze)" if modes.default == "freeze" else ""
    return [
        f"{'all namespaces':<24} {modes.default}",
        *(f"{namespace:<24} {mode}{suffix}" for namespace, mode in sorted(modes.by_namespace.items())),
        *(f"invalid entry, treated as freeze: {problem}" for problem in modes.problems.values()),
    ]
