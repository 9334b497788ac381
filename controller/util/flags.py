"""Argparse types and actions that accept the same syntax as Go's flags.

Each type function converts a string or raises `argparse.ArgumentTypeError`.
"""

import argparse
import math
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from controller.util.duration import format_duration, parse_duration
from controller.util.files import describe_error, is_directory
from controller.util.timestamps import NANOSECONDS

_TRUE: Final = ("1", "t", "true")
_FALSE: Final = ("0", "f", "false")
_NAMESPACE: Final = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
_DIGITS_MAX: Final = 10


def go_bool(text: str) -> bool:
    """Parse 1, t, true, 0, f or false, ignoring case."""
    if text.lower() in _TRUE:
        return True
    if text.lower() in _FALSE:
        return False
    raise argparse.ArgumentTypeError(f"{text!r} is not true or false")


def add_flag(
    group: argparse._ArgumentGroup,
    name: str,
    kind: Callable[[str], Any],
    default: str,
    text: str,
    metavar: str = "",
    action: "str | type[argparse.Action]" = "store",
) -> None:
    """Add a flag that takes a value, and append its default to the help."""
    suffix = f" (default {default})" if default else ""
    metavar = metavar or _METAVARS.get(kind, "STRING")
    group.add_argument(name, type=kind, default=kind(default), metavar=metavar, help=text + suffix, action=action)


def add_switch(group: argparse._ArgumentGroup, name: str, text: str, *, default: bool) -> None:
    """Add a boolean flag that accepts both `--flag` and `--flag=false`."""
    group.add_argument(
        name,
        nargs="?",
        const=True,
        default=default,
        type=go_bool,
        metavar="BOOL",
        help=f"{text} (default {str(default).lower()})",
    )


def bind_address(text: str) -> str:
    """Validate a listen address such as `:8080`. An empty string or `0` disables the listener."""
    try:
        split_host_port(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    return text


def split_host_port(address: str) -> tuple[str, int]:
    """Split a listen address, or return ("", 0) for a disabled listener. Raises ValueError if it is malformed."""
    if not address or address == "0":
        return "", 0
    host, separator, port = address.rpartition(":")
    if not separator or parse_int_in_range(port, 0, 2**16 - 1) is None:
        raise ValueError(f"{address!r} is not an address such as :8080 or 127.0.0.1:8080")
    return host.strip("[]"), int(port)


def duration(text: str) -> int:
    """Parse a non-negative duration into nanoseconds."""
    try:
        duration_ns = parse_duration(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    if duration_ns < 0:
        raise argparse.ArgumentTypeError(f"{text!r} is negative")
    return duration_ns


def positive_duration(text: str) -> int:
    """Parse a positive duration into nanoseconds."""
    duration_ns = duration(text)
    if duration_ns == 0:
        raise argparse.ArgumentTypeError(f"{format_duration(duration_ns)} is too short; expected a positive duration")
    return duration_ns


def seconds(text: str) -> float:
    """Parse a positive duration into seconds."""
    try:
        duration_ns = parse_duration(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    if duration_ns <= 0:
        raise argparse.ArgumentTypeError(f"{text!r} is too short; expected a positive duration")
    return duration_ns / NANOSECONDS


def number(text: str) -> float:
    """Parse a finite number."""
    try:
        value = float(text)
    except ValueError:
        value = math.nan
    if not math.isfinite(value) or "_" in text:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number")
    return value


def ratio(text: str) -> float:
    """Parse a finite number that the help shows as RATIO."""
    return number(text)


def non_negative_number(text: str) -> float:
    """Parse a finite number that is at least 0."""
    value = number(text)
    if value < 0:
        raise argparse.ArgumentTypeError(f"{text!r} is negative")
    return value


def fraction(text: str) -> float:
    """Parse a number in [0, 1)."""
    value = number(text)
    if not 0 <= value < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is out of range; expected at least 0 and less than 1, such as 0.05")
    return value


def parse_int_in_range(text: str, minimum: int, maximum: int) -> int | None:
    """Parse an unsigned integer within inclusive bounds. Return None if it is malformed or out of range."""
    if not text.isascii() or not text.isdigit() or len(text) > _DIGITS_MAX:
        return None
    return int(text) if minimum <= int(text) <= maximum else None


def positive_int(text: str) -> int:
    """Parse an int32 that is at least 1."""
    return _int_at_least(text, 1)


def count(text: str) -> int:
    """Parse an int32 that is at least 0."""
    return _int_at_least(text, 0)


def _int_at_least(text: str, minimum: int) -> int:
    number = parse_int_in_range(text, minimum, 2**31 - 1)
    if number is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not an integer of at least {minimum}")
    return number


def file_name(text: str) -> str:
    """Reject an empty path, so that an unset shell variable does not select the current directory."""
    if not text:
        raise argparse.ArgumentTypeError("the path is empty")
    return text


def file_path(text: str) -> Path:
    """Parse a non-empty path. `-` has no special meaning."""
    return Path(file_name(text))


class AppendList(argparse.Action):
    """An action that concatenates the values of a repeated list flag, as kube-controller-manager does."""

    def __call__(self, _: argparse.ArgumentParser, namespace: argparse.Namespace, values: Any, __: Any = None) -> None:
        """Append a comma-separated string or a tuple to the earlier values."""
        before = getattr(namespace, self.dest)
        if isinstance(values, str):
            setattr(namespace, self.dest, f"{before},{values}")
        else:
            setattr(namespace, self.dest, tuple(dict.fromkeys((*before, *values))))


def output_file(text: str) -> Path:
    """Validate an output path early, so that a long command does not fail at its end."""
    path = file_path(text)
    if text == "-":
        raise argparse.ArgumentTypeError("cannot write this output to stdout; specify a file")
    has_parent = is_dir = False
    try:
        with suppress(FileNotFoundError):
            has_parent = is_directory(path.parent)
            is_dir = is_directory(path)
    except OSError as error:
        raise argparse.ArgumentTypeError(f"{error.filename}: {describe_error(error)}") from error
    if not has_parent:
        raise argparse.ArgumentTypeError(f"no such directory: {path.parent}")
    if is_dir:
        raise argparse.ArgumentTypeError(f"{text!r} is a directory")
    return path


def is_namespace(text: str) -> bool:
    """Return whether the string is a valid namespace name."""
    return _NAMESPACE.fullmatch(text) is not None


def is_host(text: str) -> bool:
    """Return whether every label of a host name has 1 to 63 characters, as the resolver requires."""
    try:
        text.encode("idna")
    except UnicodeError:
        return False
    return True


def namespace(text: str) -> str:
    """Validate a namespace name."""
    if not is_namespace(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a valid namespace name")
    return text


def namespaces(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of namespaces, which may be empty."""
    return tuple(dict.fromkeys(namespace(name.strip()) for name in text.split(","))) if text.strip() else ()


def only(supported: str) -> Callable[[str], str]:
    """Return an argparse type that accepts a single value."""

    def check(text: str) -> str:
        if text != supported:
            raise argparse.ArgumentTypeError(f"{text!r} is not supported; expected {supported!r}")
        return text

    return check


json_only: Final = only("application/json")
leases_only: Final = only("leases")
_METAVARS: Final[dict[Callable[[str], Any], str]] = {
    duration: "DURATION",
    positive_duration: "DURATION",
    seconds: "DURATION",
    ratio: "RATIO",
    non_negative_number: "NUMBER",
    fraction: "FRACTION",
    positive_int: "NUMBER",
    count: "NUMBER",
    namespaces: "NAME,…",
    bind_address: "ADDRESS",
    json_only: "TYPE",
    leases_only: "KIND",
}
