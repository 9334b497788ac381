"""The built-in functions and value formatting of Go's text/template."""

import inspect
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from controller.metrics.prometheus.promql.literals import quote_string

_VERB: Final = re.compile(r"%([svqd%])")
_VERB_TYPES: Final[Mapping[str, tuple[type, ...]]] = {"s": (str, list, Mapping), "q": (str,), "d": (int,)}
_KINDS: Final[Mapping[type, str]] = {bool: "boolean", str: "string", int: "number"}
NO_VALUE: Final = "<no value>"
"""Go's output for a missing map key."""

Value = Any
"""A string, integer, boolean, list or map of strings, or None for a missing map key."""


def format_value(value: Value) -> str:
    """Format a value like Go: lists as `[a b]` and maps as `map[k:v]`, sorted by key."""
    match value:
        case None:
            return NO_VALUE
        case bool():
            return "true" if value else "false"
        case str() | int():
            return str(value)
        case Mapping():
            return f"map[{' '.join(f'{key}:{format_value(item)}' for key, item in sorted(value.items()))}]"
        case _:
            return f"[{' '.join(map(format_value, value))}]"


def check_call(function: str, arguments: Sequence[Value], piped: int) -> None:
    """Check a call at parse time. `arguments` holds literal values, and None for other expressions.

    Raises:
        TypeError: The number of arguments is wrong.
        ValueError: A printf format does not match its arguments.
    """
    signature = inspect.getfullargspec(FUNCTIONS[function])
    minimum = len(signature.args)
    count = len(arguments) + piped
    if count < minimum or (count > minimum and not signature.varargs):
        wanted = f"{minimum} or more" if signature.varargs else f"{minimum}"
        raise TypeError(f"wrong number of arguments: expected {wanted}, got {count}")
    if function == "printf" and arguments and isinstance(arguments[0], str):
        _check_format(arguments[0], count - 1)


def _index(container: Value, *keys: Value) -> Value:
    if container is None:
        raise TypeError("cannot index nil")
    for key in keys:
        if isinstance(container, Mapping):
            # A missing key returns the zero value, as for Go's map[string]string.
            if not isinstance(key, str):
                raise TypeError(f"a map key must be a string, not {format_value(key)}")
            container = container.get(key, "")
        elif type(key) is int and 0 <= key < _length(container):
            container = container.encode()[key] if isinstance(container, str) else container[key]
        else:
            raise IndexError(f"{format_value(container)!r} has no element {format_value(key)}")
    return container


def _length(value: Value) -> int:
    """Return the length. Like Go, count a string's bytes."""
    if value is None or isinstance(value, int):
        raise TypeError(f"{format_value(value)} has no length")
    return len(value.encode() if isinstance(value, str) else value)


def _print(*values: Value) -> str:
    """Concatenate like `fmt.Sprint`, with a space between two non-string values."""
    text = ""
    for before, value in zip(("", *values), values, strict=False):
        text += "" if isinstance(before, str) or isinstance(value, str) else " "
        text += _as_argument(value)
    return text


def _as_argument(value: Value) -> str:
    return "<nil>" if value is None else format_value(value)


def _check_format(format_string: str, count: int) -> None:
    if re.search(r"%(?![svqd%])", format_string.replace("%%", "")):
        raise ValueError(f"only %s, %v, %q, %d and %% are supported, found {format_string!r}")
    verbs = sum(verb != "%" for verb in _VERB.findall(format_string))
    if verbs != count:
        raise ValueError(f"{format_string!r} has {'more' if verbs > count else 'fewer'} verbs than values")


def _printf(format_string: Value, *values: Value) -> str:
    if not isinstance(format_string, str):
        raise TypeError(f"the format must be a string, not {format_value(format_string)}")
    _check_format(format_string, len(values))
    rest = iter(values)

    def substitute(matched: re.Match[str]) -> str:
        if matched[1] == "%":
            return "%"
        value = next(rest)
        has_type = isinstance(value, _VERB_TYPES.get(matched[1], object))
        is_boolean_as_number = matched[1] == "d" and isinstance(value, bool)
        if not has_type or is_boolean_as_number:
            raise TypeError(f"{matched[0]} cannot format {format_value(value)}")
        return quote_string(str(value)) if matched[1] == "q" else _as_argument(value)

    return _VERB.sub(substitute, format_string)


def _equal(first: Value, second: Value, *others: Value) -> bool:
    """Return whether `first` equals any other value. Lists, maps and mixed types are not comparable."""
    for other in (second, *others):
        if None not in (first, other) and (type(first) is not type(other) or isinstance(first, list | Mapping)):
            raise TypeError(f"{_describe(first)} and {_describe(other)} cannot be compared")
        if first == other:
            return True
    return False


def _describe(value: Value) -> str:
    kind = "mapping" if isinstance(value, Mapping) else _KINDS.get(type(value), "list")
    return f"the {kind} {format_value(value)}"


FUNCTIONS: Final[Mapping[str, Callable[..., Value]]] = {
    "and": lambda first, *others: (first, *others)[-1],
    "eq": _equal,
    "index": _index,
    "len": _length,
    "ne": lambda first, second: not _equal(first, second),
    "not": lambda value: not value,
    "or": lambda first, *others: (first, *others)[-1],
    "print": _print,
    "printf": _printf,
}
"""Functions by name. `and` and `or` are called only if they did not short-circuit."""
