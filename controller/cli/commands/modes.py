"""`hpa-controller modes`, `freeze` and `unfreeze`: control where the controller may write."""

import argparse
from typing import TYPE_CHECKING, Final

from controller.cli.connection_flags import add_connection_flags, build_location
from controller.cli.flags import add_no_headers_flag, add_output_flag
from controller.cli.output import print_error, print_lines, print_object, program_name
from controller.tools.errors import EXIT_FAILED, EXIT_OK, UsageError
from controller.tools.shell import Command, mention
from controller.util.flags import namespace
from controller.util.text import printable

if TYPE_CHECKING:
    from controller.tools.client.modes import ModesResult

USAGE: Final = "[NAMESPACE... | -A] [FLAGS]"
_ALL_HELP: Final = {
    "modes": "show all configured modes (the default); with --set, replace the modes of all namespaces",
    "freeze": "freeze every namespace",
    "unfreeze": "undo `freeze --all`; namespaces that were frozen by name stay frozen",
}


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags shared by the three commands."""
    command = parser.get_default("command")
    parser.add_argument(
        "namespaces",
        nargs="*",
        type=namespace,
        metavar="NAMESPACE",
        help=f"namespaces to {'show or set' if command == 'modes' else command}",
    )
    parser.add_argument(
        "-n", "--namespace", type=namespace, action="append", default=[], metavar="NAME", help="same as NAMESPACE"
    )
    parser.add_argument("-A", "--all-namespaces", "--all", dest="all", action="store_true", help=_ALL_HELP[command])
    if command == "modes":
        parser.add_argument("--set", choices=("write", "shadow"), help="enable scaling, or only compare decisions")
    parser.add_argument("--dry-run", action="store_true", help="print the resulting modes without changing them")
    parser.add_argument(
        "--modes-configmap", default="", metavar="NAME", help="name of the ConfigMap (default: the controller's)"
    )
    add_output_flag(parser)
    add_no_headers_flag(parser)
    add_connection_flags(parser, allow_address=False)


async def run(args: argparse.Namespace) -> int:
    """Show or change the modes."""
    from controller.tools.client.modes import run_command

    namespaces = [*args.namespaces, *args.namespace]
    action = getattr(args, "set", None) or args.command
    if namespaces and args.all:
        raise UsageError(f"{args.command}: specify namespaces or --all, not both")
    if action != "modes" and not namespaces and not args.all:
        raise UsageError(f"{args.command}: specify namespaces or --all")

    result = await run_command(build_location(args), args.modes_configmap, action, namespaces, dry_run=args.dry_run)
    _print_modes(args, result, namespaces if action == "modes" else [])
    if args.dry_run:
        print_error("dry run: nothing was changed", EXIT_OK)
    return _report_problems(args, action, result, namespaces)


def _print_modes(args: argparse.Namespace, result: "ModesResult", namespaces: list[str]) -> None:
    """Print the effective mode of the given namespaces, or of all configured ones."""
    modes = result.modes
    rows = [
        {"namespace": name, "mode": modes.get_mode(name), "configured": modes.by_namespace.get(name)}
        for name in namespaces or sorted(modes.by_namespace)
    ]
    if args.output != "text":
        body = {"configMap": result.source, "watched": result.is_watched, "default": modes.default, "namespaces": rows}
        print_object(body, args.output)
        return
    if not args.no_headers:
        print_lines(f"{'NAMESPACE':<24} MODE")
    if not namespaces:
        print_lines(f"{'*':<24} {modes.default}")
    for row in rows:
        suffix = "" if row["configured"] in (None, row["mode"]) else f" ({row['configured']} after `unfreeze --all`)"
        print_lines(f"{row['namespace']:<24} {row['mode']}{suffix}")


def _report_problems(args: argparse.Namespace, command: str, result: "ModesResult", namespaces: list[str]) -> int:
    """Print the reasons why the command may not have its intended effect, and return the exit code."""
    modes = result.modes
    code = EXIT_OK
    for problem in modes.problems.values():
        print_error(f"warning: invalid entry, treated as freeze: {printable(problem)}", EXIT_OK)
    for name in result.unverified:
        print_error(f"warning: you lack permission to check that namespace {name} exists", EXIT_OK)

    if command not in ("modes", "freeze") and namespaces and modes.default == "freeze":
        message = f"all namespaces are still frozen; run {_mention_unfreeze(args, '--all')} to end the global freeze"
        code = print_error(message, EXIT_FAILED if command == "unfreeze" else EXIT_OK)
    elif command == "unfreeze" and not namespaces and modes.frozen:
        message = f"still frozen: {', '.join(modes.frozen)}; run {_mention_unfreeze(args, 'NAMESPACE')} for each"
        code = print_error(message, EXIT_OK if result.has_changed else EXIT_FAILED)

    if not result.is_watched:
        # Modes may be prepared before an installation, but a freeze must never falsely appear to work.
        code = print_error(
            f"found no running controller that uses ConfigMap {result.source.namespace}/{result.source.name}, "
            "so these modes may have no effect; check --lease-namespace and --lease-name",
            EXIT_FAILED if command == "freeze" else code,
        )
    return code


def _mention_unfreeze(args: argparse.Namespace, scope: str) -> str:
    flags = [f"--modes-configmap={args.modes_configmap}"] if args.modes_configmap else []
    return mention(Command((*program_name().split(), "unfreeze", scope, *flags)))
