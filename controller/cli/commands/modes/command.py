"""`hpa-controller modes`, `promote`, `demote` and `freeze`: show or change where the controller may write."""

import argparse
import asyncio
from collections.abc import Sequence
from typing import Final

from controller.cli.commands.modes import configmap
from controller.cli.output import BAD_INPUT, DONE, NO, UNREACHED, complain, say
from controller.cli.remote.flags import add_whereabouts, whereabouts_of
from controller.cli.remote.location import NotReached
from controller.kube.errors import ConfigurationError
from controller.reconciler.modes import Mode, Modes
from controller.util.flags import is_namespace

USAGE: Final = "[NAMESPACE …] [FLAGS]"
_COMMANDS: Final[dict[str, Mode]] = {"promote": "write", "demote": "shadow", "freeze": "freeze"}
_DEFAULT_NAME: Final = "hpa-controller-modes"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags shared by the four commands."""
    command = parser.get_default("command")
    named = f"namespaces to {'show' if command == 'modes' else command}"
    if command in ("freeze", "modes"):
        named += " (default: all)"
    parser.add_argument("namespaces", nargs="*", metavar="NAMESPACE", help=named)
    if command != "modes":
        parser.add_argument("--all", action="store_true", help="apply to all namespaces, overriding their own modes")
    parser.add_argument(
        "--modes-configmap",
        default=_DEFAULT_NAME,
        metavar="NAME",
        help=f"name of the controller's modes ConfigMap (default {_DEFAULT_NAME})",
    )
    add_whereabouts(parser, directly=False)


def run(parsed: argparse.Namespace) -> int:
    """Show or change the modes."""
    mode = _COMMANDS.get(parsed.command)
    everywhere = getattr(parsed, "all", False)
    if parsed.namespaces and everywhere:
        return complain(f"{parsed.command}: specify namespaces or --all, not both", BAD_INPUT)
    if mode in ("write", "shadow") and not parsed.namespaces and not everywhere:
        return complain(f"{parsed.command}: specify namespaces or --all", BAD_INPUT)
    for namespace in parsed.namespaces:
        if not is_namespace(namespace):
            return complain(f"{parsed.command}: invalid namespace name {namespace!r}", BAD_INPUT)
    whereabouts, name = whereabouts_of(parsed), parsed.modes_configmap
    try:
        if mode is None:
            said = asyncio.run(configmap.read(whereabouts, name))
        else:
            said = asyncio.run(configmap.change(whereabouts, name, mode, tuple(parsed.namespaces)))
    except ConfigurationError as error:
        return complain(str(error), BAD_INPUT)
    except NotReached as error:
        return complain(str(error), UNREACHED)
    except configmap.NoModes as error:
        return complain(str(error), NO)
    say(*_lines(said.modes, parsed.namespaces if mode is None else ()))
    for doubt in said.doubts:
        complain(f"note: {doubt}", DONE)
    return complain(said.unheard, NO) if said.unheard else DONE


def _lines(modes: Modes, asked: Sequence[str]) -> list[str]:
    """Format the effective mode of the given namespaces, or all configured modes if none are given."""
    if asked:
        return [f"{namespace:<24} {modes.mode_for(namespace)}" for namespace in asked]
    overruled = "  (overridden by the global freeze)" if modes.default == "freeze" else ""
    return [
        f"{'all namespaces':<24} {modes.default}",
        *(f"{namespace:<24} {mode}{overruled}" for namespace, mode in sorted(modes.by_namespace.items())),
        *(f"invalid entry, treated as freeze: {problem}" for problem in modes.problems.values()),
    ]
