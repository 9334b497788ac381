"""Replace PromQL string literals with placeholders before parsing, and quote them again afterwards.

promql-parser handles some escapes differently from Prometheus, and it compiles every regular expression, which can
take seconds. It therefore never sees the real strings.
"""

import re
from typing import Final

import msgspec

TEXT_MAX: Final = 100_000
TOKENS_MAX: Final = 500
"""The token limit, because parse time is quadratic. A string counts as one token, whatever its length."""

STRING: Final = r"""(?:"(?:[^"\\\n]++|\\.)*+"|'(?:[^'\\\n]++|\\.)*+'|`[^`]*+`)"""
"""The pattern of a string literal."""

_PART: Final = re.compile(
    rf"""(?P<blank>\s+|\#[^\n]*)
    |(?P<string>{STRING})
    |(?P<word>[A-Za-z0-9_:.]+)
    |(?P<sign>[^"'`\s\#])""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE: Final = re.compile(r"\\(?:x[0-9A-Fa-f]{2}|u[0-9A-Fa-f]{4}|U[0-9A-Fa-f]{8}|[0-7]{3}|.)", re.DOTALL)
_SIMPLE_ESCAPES: Final = {
    "a": "\a",
    "b": "\b",
    "f": "\f",
    "n": "\n",
    "r": "\r",
    "t": "\t",
    "v": "\v",
    "\\": "\\",
    "'": "'",
    '"': '"',
}
_ESCAPED: Final = {character: letter for letter, character in _SIMPLE_ESCAPES.items() if letter != "'"}
_ASCII_MAX: Final = 0x7F
_FOUR_DIGITS_MAX: Final = 0xFFFF
_UNICODE_MAX: Final = 0x10FFFF
_SURROGATES: Final = range(0xD800, 0xE000)


class PromqlError(ValueError):
    """A query is invalid or unsupported."""


class PromqlSyntaxError(PromqlError):
    """A query is not PromQL. A server that extends the language may still accept it."""


class Masked(msgspec.Struct, frozen=True):
    """A query with numbered placeholders, and the strings that they replace."""

    text: str
    strings: tuple[str, ...]

    def get_string(self, token: str) -> str:
        """Return the string for a placeholder. Raises `PromqlError` if the placeholder is unknown."""
        digits = token.removeprefix("=")
        if digits == token or not digits.isdigit() or int(digits) >= len(self.strings):
            raise PromqlError(f"unexpected string {token!r}")
        return self.strings[int(digits)]

    def get_label(self, token: str) -> str:
        """Return a label name, which is a placeholder if the query quotes it as in Prometheus 3."""
        return self.get_string(token) if token.startswith("=") else token


def mask(query: str) -> Masked:
    """Replace strings with placeholders and drop comments. Raises `PromqlError` for bad strings or huge queries."""
    parts: list[str] = []
    strings: list[str] = []
    tokens = 0
    position = 0
    while position < len(query):
        token = _PART.match(query, position)
        if token is None:
            raise PromqlSyntaxError(f"unterminated string at {query[position : position + 20]!r}")
        position = token.end()
        kind = token.lastgroup
        text = token[0]
        if kind != "blank":
            tokens += 1
        if kind == "string":
            # The "=" keeps a placeholder from being a valid label name.
            parts.append(f'"={len(strings)}"')
            strings.append(unquote_string(text))
        else:
            parts.append(" " if kind == "blank" else text)

    if tokens > TOKENS_MAX:
        raise PromqlError(f"query too long: {tokens} tokens, the limit is {TOKENS_MAX}")
    masked = "".join(parts)
    if len(masked) > TEXT_MAX:
        raise PromqlError(f"query too long: {len(masked)} characters outside strings, the limit is {TEXT_MAX}")
    return Masked(masked, tuple(strings))


def quote_string(text: str) -> str:
    """Format a string literal like Go's `strconv.Quote`. PromQL uses the same escapes."""
    if text.isprintable() and '"' not in text and "\\" not in text:
        return f'"{text}"'
    return f'"{"".join(map(_escape, text))}"'


def _escape(character: str) -> str:
    if character in _ESCAPED:
        return f"\\{_ESCAPED[character]}"
    if character.isprintable():
        return character
    code = ord(character)
    if code <= _ASCII_MAX:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code <= _FOUR_DIGITS_MAX else f"\\U{code:08x}"


def unquote_string(literal: str) -> str:
    """Return the value of a string literal. Raises `PromqlError` for an invalid escape sequence."""
    quote = literal[0]
    text = literal[1:-1]
    if quote == "`" or "\\" not in text:
        return text

    def replace_escape(token: re.Match[str]) -> str:
        escape = token[0][1:]
        if len(escape) == 1:
            other_quote = escape in "'\"" and escape != quote
            if escape not in _SIMPLE_ESCAPES or other_quote:
                raise PromqlSyntaxError(f"invalid escape \\{escape}; double each backslash in a regular expression")
            return _SIMPLE_ESCAPES[escape]
        code = int(escape, 8) if escape.isdigit() else int(escape[1:], 16)
        one_byte = escape[0] not in "uU"
        if code > _UNICODE_MAX or code in _SURROGATES or (one_byte and code > _ASCII_MAX):
            raise PromqlError(f"invalid character code \\{escape}")
        return chr(code)

    return _ESCAPE.sub(replace_escape, text)
