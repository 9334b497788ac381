"""Decoding errors with field paths."""

import functools
from collections.abc import Callable, Collection
from typing import Final, ParamSpec, TypeVar

import msgspec

from controller.util.text import printable

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")

UNDECODABLE: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)
"""The exceptions that msgspec raises for malformed input."""


class DecodeError(ValueError):
    """The input is malformed.

    `path` names the field, such as `metrics[0].resource`, or is empty for the whole object. `problem` and `path` are
    truncated and escaped.
    """

    def __init__(self, problem: str, path: str = "") -> None:
        problem = printable(problem)
        path = printable(path)
        super().__init__(f"{problem} - at `$.{path}`" if path else problem)
        self.problem = problem
        self.path = path

    def with_parent(self, field: str) -> "DecodeError":
        """Return the error with `field` prepended to its path."""
        return DecodeError(self.problem, f"{field}.{self.path}" if self.path else field)


def convert_field(field: str, convert: Callable[[T], R], value: T) -> R:
    """Return `convert(value)`, turning a `ValueError` into a `DecodeError` at `field`."""
    try:
        return convert(value)
    except DecodeError as error:
        raise error.with_parent(field) from error
    except ValueError as error:
        raise DecodeError(str(error), field) from error


def convert_items(field: str, convert: Callable[[T], R], values: Collection[T]) -> tuple[R, ...]:
    """Convert each item of a list, turning a `ValueError` into a `DecodeError` at `field[index]`."""
    try:
        return tuple([convert(value) for value in values])
    except ValueError:
        # Build the paths only after a failure, because this runs for every decoded list.
        return tuple(convert_field(f"{field}[{index}]", convert, value) for index, value in enumerate(values))


def raises_decode_error(decoder: Callable[P, R]) -> Callable[P, R]:
    """Decorate a decoder so that all failures caused by malformed input become `DecodeError`."""

    @functools.wraps(decoder)
    def decode(*args: P.args, **kwargs: P.kwargs) -> R:
        try:
            return decoder(*args, **kwargs)
        except DecodeError:
            raise
        except RecursionError as error:
            raise DecodeError("nested too deeply") from error
        except msgspec.ValidationError as error:
            problem, _, path = str(error).partition(" - at `$.")
            raise DecodeError(problem, path.removesuffix("`")) from error
        except (msgspec.MsgspecError, ValueError, OverflowError) as error:
            raise DecodeError(str(error)) from error

    return decode
