"""Translate the syntax of Go's `regexp` package to Python's, with the same meaning.

Flags are resolved here and every literal is escaped, so that no text reaches the engine that only Python would accept.
"""

import re
import string
from collections.abc import Iterator
from typing import Final

_REPEAT_MAX: Final = 1000
_ESCAPE: Final = r"\\(?:[pP](?:\{\^?\w+\}|\w)|x\{\w+\}|x\w\w|0[0-7]{0,2}|[1-7][0-7]{1,2}|.)"
_MEMBER: Final = re.compile(rf"(\[:\^?\w*:\]|\\[dDsSwW])|({_ESCAPE}|.)(?:-({_ESCAPE}|.))?", re.DOTALL)
_TOKEN: Final = re.compile(
    r"\\Q(?P<quoted>.*?)(?:\\E|\Z)"
    r"|(?P<class>\[\^?+\]?+(?:\[:\^?\w*:\]|\\.|[^]])*+\])"
    r"|\(\?(?P<flags>[imsU]*(?:-[imsU]+)?[:)])"
    r"|\((?:\?P?<(?P<name>\w+)>)?"
    r"|(?P<repeat>[*+?]|\{(?:0|[1-9]\d*)(?:,(?:0|[1-9]\d*)?)?\})\??"
    rf"|{_ESCAPE}|.",
    re.DOTALL | re.ASCII,
)
_ASSERTIONS: Final = {"^": r"\A", "$": r"\Z", r"\A": r"\A", r"\z": r"\Z", r"\b": r"(?a:\b)", r"\B": r"(?!(?a:\b))"}
_CONTROLS: Final = dict(zip("afnrtv", "\a\f\n\r\t\v", strict=True))
_ALPHANUMERIC: Final = string.ascii_letters + string.digits
_ASCII: Final = "".join(map(chr, range(128)))
_CLASSES: Final = {
    r"\d": string.digits,
    r"\s": "\t\n\f\r ",
    r"\w": f"{_ALPHANUMERIC}_",
    "[:alnum:]": _ALPHANUMERIC,
    "[:alpha:]": string.ascii_letters,
    "[:ascii:]": _ASCII,
    "[:blank:]": "\t ",
    "[:cntrl:]": f"{_ASCII[:32]}\x7f",
    "[:digit:]": string.digits,
    "[:graph:]": _ASCII[33:127],
    "[:lower:]": string.ascii_lowercase,
    "[:print:]": _ASCII[32:127],
    "[:punct:]": string.punctuation,
    "[:space:]": string.whitespace,
    "[:upper:]": string.ascii_uppercase,
    "[:word:]": f"{_ALPHANUMERIC}_",
    "[:xdigit:]": string.hexdigits,
}


def translate(text: str) -> tuple[str, list[str]]:
    """Return the expression in Python's syntax, and the name of each capturing group, which is empty if it has none.

    Raises:
        ValueError: Go would reject the expression.
    """
    names: list[str] = []
    items: list[str] = []
    flags: set[str] = set()
    outer: list[tuple[list[str], set[str]]] = []
    is_repeated = False
    for token in _TOKEN.finditer(text):
        if token["repeat"]:
            if is_repeated or not items or items[-1] in ("|", "(", "(?:"):
                raise ValueError(f"missing argument to the repetition operator {token[0]}")
            if any(int(count) > _REPEAT_MAX for count in re.findall(r"\d+", token[0])):
                raise ValueError(f"the repeat count {token[0]} exceeds {_REPEAT_MAX}")
            is_lazy = (token[0] != token["repeat"]) != ("U" in flags)
            items[-1] = f"(?:{items[-1]}){token['repeat']}{'?' * is_lazy}"
        elif token["flags"]:
            if token[0].endswith(":"):
                outer.append((items, flags))
                items = ["(?:"]
            added, _, removed = token["flags"][:-1].partition("-")
            flags = (flags | set(added)) - set(removed)
        elif token[0].startswith("("):
            names.append(token["name"] or "")
            outer.append((items, flags))
            items = ["("]
        elif token[0] == ")" and outer:
            group = "".join(items)
            items, flags = outer.pop()
            items.append(f"{group})")
        else:
            items += _translate_atoms(token, flags)
        is_repeated = bool(token["repeat"])
    if outer:
        raise ValueError("missing closing )")
    return "".join(items), names


def _translate_atoms(token: re.Match[str], flags: set[str]) -> Iterator[str]:
    text = token[0]
    scope = "(?i:{})" if "i" in flags else "{}"
    if token["quoted"] is not None:
        yield from (scope.format(_translate_character(character)) for character in token["quoted"])
    elif text in ("[", ")", "\\"):
        raise ValueError(f"unmatched {text}")
    elif text in _ASSERTIONS:
        yield f"(?m:{text})" if text in ("^", "$") and "m" in flags else _ASSERTIONS[text]
    elif text in (".", "|"):
        yield "(?s:.)" if text == "." and "s" in flags else text
    elif token["class"] or text.lower() in _CLASSES:
        start = "[^" if text.startswith("[^") else "["
        members = _MEMBER.findall(text[len(start) : -1] if token["class"] else text)
        yield scope.format(start + "".join(_translate_member(member, flags) for member in members) + "]")
    else:
        yield scope.format(_translate_character(text))


def _translate_member(member: tuple[str, str, str], flags: set[str]) -> str:
    """Translate a named class, a character or a range, for use between brackets."""
    name, first, last = member
    if not name:
        return "-".join(map(_translate_character, filter(None, (first, last))))
    positive = name.lower() if name.startswith("\\") else name.replace("^", "")
    if (members := _CLASSES.get(positive)) is None:
        raise ValueError(f"unknown character class {name}")
    if name == positive:
        return "".join(map(_translate_character, members))
    if "i" in flags:
        members += members.swapcase()
    # The long s and the Kelvin sign are omitted, because they equal s and k when case is ignored.
    others = r"\x80-\u017e\u0180-\u2129\u212b-\U0010ffff" if "i" in flags else r"\x80-\U0010ffff"
    return "".join(_translate_character(character) for character in _ASCII if character not in members) + others


def _translate_character(text: str) -> str:
    """Translate a character, an escape sequence for a character, or a Unicode class."""
    kind = text[1:2]
    if kind in ("p", "P"):
        name = text[2:].strip("{}")
        return rf"\{kind.swapcase() if name.startswith('^') else kind}{{{name.lstrip('^')}}}"
    if kind == "x":
        code = int(text[2:].strip("{}") or "x", 16)
    elif kind == "0" or text[2:]:
        code = int(text[1:], 8)
    elif kind in _CONTROLS or not kind or (kind.isascii() and not kind.isalnum()):
        code = ord(_CONTROLS.get(kind, text[-1]))
    else:
        raise ValueError(f"invalid escape sequence {text}")
    return rf"\U{code:08x}"
