"""Dispatch the command line to a command.

A command is a module with `USAGE`, `add_flags(parser)` and `run(args) -> exit code`. It is imported on demand, so
offline commands such as `lint` do not load the HTTP libraries.
"""

import argparse
import difflib
import importlib
import sys
from collections.abc import Sequence
from typing import Final, NoReturn

from controller.cli.output import (
    BAD_INPUT,
    DONE,
    INTERRUPTED,
    UNREAD,
    complain,
    escape_what_cannot_be_shown,
    nobody_reads,
    not_taken,
    open_what_is_closed,
    program,
)
from controller.util.files import describe_error
from controller.util.version import __version__

COMMANDS: Final = {
    "run": ("run", "Run the controller against a cluster"),
    "lab": ("lab.command", "Run the controller against a local simulated cluster"),
    "lint": ("lint", "Validate HPA manifests and warn about common mistakes"),
    "record": ("record", "Record an HPA's syncs from a running controller"),
    "replay": ("replay.command", "Replay recorded scaling decisions"),
    "simulate": ("simulate.command", "Simulate an HPA manifest under a load curve"),
    "explain": ("explain.command", "Explain an HPA's last scaling decision"),
    "top": ("top.command", "List HPAs with their metrics, replicas and limits"),
    "doctor": ("doctor.command", "Check a cluster's HPAs for problems and suggest fixes"),
    "shadow": ("shadow", "Compare decisions with another HPA controller"),
    "modes": ("modes.command", "Show the mode of each namespace: write, shadow or freeze"),
    "promote": ("modes.command", "Switch namespaces to write mode, which enables scaling"),
    "demote": ("modes.command", "Switch namespaces to read-only shadow mode"),
    "freeze": ("modes.command", "Stop all scaling and status updates immediately"),
    "version": ("version", "Print the version"),
}
"""Each command's module under `controller.cli.commands` and its summary, in help order."""


class Parser(argparse.ArgumentParser):
    """An argument parser that prints a short error with a suggestion instead of the full usage."""

    def error(self, message: str) -> NoReturn:
        """Print the message and exit with code 2."""
        prefix = "unrecognized arguments: "
        if message.startswith(prefix):
            message = self._unknown(message.removeprefix(prefix).split()[0])
        self.exit(BAD_INPUT, f"{self.prog}: {message}\nSee `{self.prog} --help`.\n")

    def _unknown(self, argument: str) -> str:
        if not argument.startswith("-"):
            return f"unexpected argument {argument!r}"
        flag = argument.partition("=")[0]
        known = [option for action in self._actions for option in action.option_strings]
        close = difflib.get_close_matches(flag, known, n=1, cutoff=0.75)
        if close:
            return f"unknown flag {flag}; did you mean {close[0]}?"
        passes_on = any(action.dest == "run_flags" for action in self._actions)
        return f"unknown flag {flag}" + ("; flags of `hpa-controller run` go after --" if passes_on else "")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command and return its exit code: one of the `EXIT_` constants in `output`."""
    open_what_is_closed()
    escape_what_cannot_be_shown()
    try:
        code = _run(program(), list(sys.argv[1:] if arguments is None else arguments))
        sys.stdout.flush()
    except BrokenPipeError:
        nobody_reads()
        return UNREAD
    except OSError as error:
        if not not_taken(error):
            raise
        nobody_reads()
        return complain(f"standard output: {describe_error(error)}", BAD_INPUT)
    except KeyboardInterrupt:
        return INTERRUPTED
    return code


def _run(called: str, given: list[str]) -> int:
    name = given[0] if given else "--help"
    if name == "help" and given[1:2] and given[1] in COMMANDS:
        name, given = given[1], [given[1], "--help"]
    if name in ("-h", "--help", "help"):
        sys.stdout.write(_help(called))
        return DONE
    name = "version" if name == "--version" else name
    if name not in COMMANDS:
        close = difflib.get_close_matches(name, COMMANDS, n=1)
        hint = f"; did you mean {close[0]}?" if close else ""
        kind = "flag" if name.startswith("-") else "command"
        sys.stderr.write(f"{called}: unknown {kind} {name}{hint}\nSee `{called} --help`.\n")
        return BAD_INPUT
    module_name, text = COMMANDS[name]
    command = importlib.import_module(f"controller.cli.commands.{module_name}")
    parser = Parser(prog=f"{called} {name}", description=f"{text}.", allow_abbrev=False)
    parser.usage = f"%(prog)s {command.USAGE}"
    parser.set_defaults(command=name)
    command.add_flags(parser)
    return int(command.run(parser.parse_args(given[1:])))


def _help(called: str) -> str:
    lines = [f"  {name:<10} {text}" for name, (_, text) in COMMANDS.items()]
    return "\n".join(
        (
            f"usage: {called} COMMAND [FLAGS]",
            "",
            f"A standalone Kubernetes HorizontalPodAutoscaler controller (version {__version__}).",
            "",
            *lines,
            "",
            f"Use `{called} COMMAND --help` for more information about a command.",
            "",
        )
    )
