"""`hpa-controller completion`: shell completion with argcomplete, for the program and for `kubectl hpa`."""

import argparse
import itertools
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import argcomplete

from controller.cli.connection_flags import add_connection_flags, add_hpa_arguments
from controller.cli.flags import strip_resource_type
from controller.cli.main import COMMANDS, build_parser, move_command_first
from controller.cli.output import print_lines
from controller.kube.errors import ConfigurationError
from controller.tools.errors import EXIT_OK, CommandError

USAGE: Final = "bash|zsh|fish|powershell"
_COMPLETION_TIMEOUT_S: Final = 3.0

NAMING_COMMANDS: Final = ("doctor", "explain", "pause", "resume", "rules", "shadow", "top")
"""Commands whose argument is an HPA in the cluster. Completing it does not import them."""

_COMMON_FLAGS: Final = ("-n", "--namespace", "--context", "--kubeconfig")


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of `completion`."""
    parser.add_argument("shell", choices=USAGE.split("|"), help="shell to print the script for")


def run(args: argparse.Namespace) -> int:
    """Print the completion script."""
    print_lines(argcomplete.shellcode(["hpa-controller", "kubectl-hpa"], shell=args.shell))
    return EXIT_OK


def complete_for_shell() -> None:
    """Respond to the completion script, which passes the command line in the environment, and exit."""
    argcomplete.autocomplete(_build_root_parser(os.environ["COMP_LINE"].split()[1:]), always_complete_options=False)


def complete_for_kubectl(words: Sequence[str] | None = None) -> int:
    """Print the completions of the last word in Cobra's format. kubectl runs this as `kubectl_complete-hpa`."""
    *before, last = (sys.argv[1:] if words is None else words) or [""]
    before = move_command_first(before)
    finder = argcomplete.CompletionFinder(
        _build_root_parser([*before, last]), always_complete_options=False, append_space=False
    )
    line = f"{shlex.join(before)} {last}"
    lines = itertools.takewhile(bool, (finder.rl_complete(line, index) for index in itertools.count()))
    print_lines(*(last + str(found).removeprefix(line) for found in lines), ":4")  # ShellCompDirectiveNoFileComp
    return EXIT_OK


def _build_root_parser(words: Sequence[str]) -> argparse.ArgumentParser:
    """Build a parser with subcommands, importing only the commands that occur in `words`."""
    root = argparse.ArgumentParser()
    root.add_argument(*_COMMON_FLAGS)
    commands = root.add_subparsers()
    for name, (_, summary) in COMMANDS.items():
        parents = [_build_command_parser(name, words)] if name in words else []
        parser = commands.add_parser(name, help=summary, add_help=False, parents=parents)
        for action in parser._actions:  # noqa: SLF001  # argparse has no public list of flags.
            if action.dest == "hpa":
                action.completer = _complete_hpa  # type: ignore[attr-defined]  # argcomplete reads this attribute.
                # argcomplete skips the actions that it does not know, and the same action stores --namespace.
                argcomplete.safe_actions.add(type(action))
    return root


def _build_command_parser(name: str, words: Sequence[str]) -> argparse.ArgumentParser:
    flags = {word.partition("=")[0] for word in words if word.startswith("-")}
    if name not in NAMING_COMMANDS or not flags.issubset(_COMMON_FLAGS):
        return build_parser(name)
    parser = argparse.ArgumentParser()
    add_hpa_arguments(parser)
    add_connection_flags(parser)
    return parser


def _complete_hpa(prefix: str, parsed_args: argparse.Namespace, **_: object) -> list[str]:
    """Return the names of the HPAs in the cluster, or nothing if they cannot be listed."""
    scope = prefix[: prefix.rfind("/") + 1]
    parsed_args.namespace = strip_resource_type(scope).removesuffix("/") or parsed_args.namespace
    with suppress(CommandError, ConfigurationError, OSError, subprocess.SubprocessError):
        return [scope + name for name in _list_names(parsed_args)]
    return []


def _list_names(args: argparse.Namespace) -> list[str]:
    """Ask kubectl if it is installed, because it starts in a fraction of the time of this program's API client."""
    if kubectl := shutil.which("kubectl"):
        flags = [("namespace", args.namespace), ("context", args.context), ("kubeconfig", args.kubeconfig)]
        flags += [("as", args.as_user), *(("as-group", group) for group in args.as_group)]
        command = [kubectl, "get", "hpa", "--output=name", *(f"--{name}={value}" for name, value in flags if value)]
        output = subprocess.run(  # noqa: S603 - no shell
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=_COMPLETION_TIMEOUT_S, check=True
        ).stdout
        return [line.rpartition("/")[2] for line in output.split()]
    import asyncio

    from controller.cli.lookup import list_hpas

    return [hpa.name for hpa in asyncio.run(asyncio.wait_for(list_hpas(args), _COMPLETION_TIMEOUT_S))]
