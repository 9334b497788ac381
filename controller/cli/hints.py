"""Make suggested commands act on the cluster that the user selected.

The rules and the controller that suggest commands do not know the user's flags. Without these flags, a pasted
`kubectl patch` would change the cluster of the current context, which may be another one.
"""

import argparse
import re
import shlex
from typing import Any, Final, TypeVar, cast

import msgspec

from controller.util.version import PROGRAM

T = TypeVar("T")

_COMMAND: Final = f"(?:kubectl|{PROGRAM}) "
_IN_BACKTICKS: Final = re.compile(f"(?<=`){_COMMAND}[^`\n]+(?=`)")
_ON_OWN_LINE: Final = re.compile(f"^{_COMMAND}.+", re.MULTILINE)
_OWN_COMMAND: Final = re.compile(rf"(?:kubectl hpa|{PROGRAM}) (\S+)")
_WITHOUT_CONNECTION_FLAGS: Final = ("run", "lint")


def qualify_command(command: str, args: argparse.Namespace) -> str:
    """Append the user's connection flags to a command of kubectl or of this program."""
    given = vars(args)
    flags = [("kubeconfig", given.get("kubeconfig")), ("context", given.get("context")), ("as", given.get("as_user"))]
    flags += (("as-group", group) for group in given.get("as_group", ()))
    if own := _OWN_COMMAND.match(command):
        if own[1] in _WITHOUT_CONNECTION_FLAGS:
            return command
        # A cluster can have several installations, and the Lease selects one of them.
        flags.append(("lease-namespace", given.get("lease_namespace")))
        if given.get("lease_name") != PROGRAM:
            flags.append(("lease-name", given.get("lease_name")))
    return command + "".join(f" --{name}={shlex.quote(value)}" for name, value in flags if value)


def qualify_commands(value: T, args: argparse.Namespace) -> T:
    """Apply `qualify_command` to every command in a message, or in a structure that msgspec can encode.

    A command is written in backticks, or on its own line in a field named `snippet`. Call this function once, before
    the text is wrapped or printed.
    """

    def visit(item: Any, field: object = None) -> Any:
        match item:
            case str():
                pattern = _ON_OWN_LINE if field == "snippet" else _IN_BACKTICKS
                return pattern.sub(lambda command: qualify_command(command[0], args), item)
            case list() | tuple():
                return type(item)(map(visit, item))
            case dict():
                return {name: visit(child, name) for name, child in item.items()}
            case msgspec.Struct():
                return msgspec.structs.replace(item, **visit(msgspec.structs.asdict(item)))
            case _:
                return item

    return cast("T", visit(value))
