"""The part of Go's `regexp` package that rules need, built on RE2 for the same syntax and linear run time."""

import re
from collections import Counter
from typing import Final

_ANY_BYTE: Final = re.compile(r"(?<!\\)(?:\\\\)*\\C")
_NAMED_GROUP: Final = re.compile(r"\(\?P?<(\w+)>")
_NUMBER: Final = re.compile(r"0|[1-9][0-9]{0,7}")
_REFERENCE: Final = re.compile(r"\$(?:(\$)|(\w+)|\{(\w+)\})")


class RegexError(ValueError):
    """A regular expression is invalid or unsupported."""


def get_literal_parts(template: str) -> list[str]:
    """Return the fixed text before, between and after the group references of a template for `GoRegex.expand`."""
    return _REFERENCE.sub(lambda reference: reference[1] or "\0", template).split("\0")


class GoRegex:
    """A compiled expression. Like Go's `Find` methods, it uses the first match anywhere in a string."""

    def __init__(self, text: str) -> None:
        """Compile `text`. Raise RegexError if it is invalid."""
        import re2  # noqa: PLC0415  # Saves 3 MB when no rules are configured.

        if _ANY_BYTE.search(text) is not None:
            raise RegexError(f"{text!r} is not a valid regular expression: \\C is not supported")
        # Go uses whichever group of a name matched, but RE2 exposes only the first.
        for name, count in Counter(_NAMED_GROUP.findall(text)).items():
            if count > 1:
                raise RegexError(
                    f"{text!r}: a group named {name!r} is specified more than once, which is not supported"
                )

        options = re2.Options()
        options.log_errors = False
        try:
            # Use bytes: with str, the library spends most of its time converting offsets.
            self._compiled = re2.compile(text.encode(), options)
        except (re2.error, UnicodeEncodeError) as error:
            message = error.args[0].decode() if isinstance(error, re2.error) else str(error)
            raise RegexError(f"{text!r} is not a valid regular expression: {message}") from error

        self.text = text
        self.groups: int = self._compiled.groups
        self.group_numbers: dict[str, int] = {
            name.decode(): number for name, number in self._compiled.groupindex.items()
        }

    def matches(self, text: str) -> bool:
        """Return whether `text` contains a match."""
        return self._compiled.search(text.encode()) is not None

    def find_groups(self, text: str) -> dict[str, str] | None:
        """Return the named groups of the first match, or None. Unmatched groups are empty."""
        found = self._compiled.search(text.encode())
        if found is None:
            return None
        return {name: (found[number] or b"").decode() for name, number in self.group_numbers.items()}

    def expand(self, template: str, text: str) -> str | None:
        """Substitute `$1`, `${1}` and `${name}` like Go's `Expand`, or return None if `text` does not match.

        Unknown and unmatched groups expand to the empty string.
        """
        found = self._compiled.search(text.encode())
        if found is None:
            return None

        def substitute(reference: re.Match[str]) -> str:
            if reference[1]:
                return "$"
            name = reference[2] or reference[3]
            number = int(name) if _NUMBER.fullmatch(name) else self.group_numbers.get(name)
            return "" if number is None or number > self.groups else (found[number] or b"").decode()

        return _REFERENCE.sub(substitute, template)
