r"""The grammar of the regular expressions that tenants may send to Prometheus.

    pattern = list | ["^"] open list ")" ["$"]
    list    = branch {"|" branch}
    branch  = ["^"] {item} ["$"]
    item    = (literal | "." | class) ["*" | "+" | "?"] | class count | open {literal} {"|" {literal}} ")" ["?"]
    open    = "(" | "(?:"
    literal = a character other than \.+*?()|[]{}^$, or a backslash and ASCII punctuation
    class   = \d | \w | "[" ASCII letters, digits, ranges of them, and _./:- "]"
    count   = {n} | {n,m}, up to 16

The size of a pattern is no measure of its cost. Prometheus replaces wildcards in nested groups with substring searches
that backtrack, and its timeout does not interrupt them. A group inside a branch therefore holds only literals.
"""

import re
from collections.abc import Sequence
from typing import Final

from controller.metrics.prometheus.promql.literals import PromqlError, quote_string
from controller.metrics.prometheus.promql.selectors import find_matchers

PATTERN_BYTES_MAX: Final = 256
OPERATORS_MAX: Final = 8
"""The unescaped characters `* + ? { (` of one pattern together."""

_ESCAPED: Final = r"\\[!-/:-@\[-`{-~]"
_LITERAL: Final = rf"(?:[^\\.+*?()|\[\]{{}}^$]|{_ESCAPED})"
_CLASS: Final = r"(?:\\[dw]|\[[A-Za-z0-9_./:-]+\])"
_NUMBER: Final = r"(?:1[0-6]|[0-9])"
_OPEN: Final = r"\((?:\?:)?"
_COUNTED: Final = rf"{_CLASS}\{{{_NUMBER}(?:,{_NUMBER})?\}}"
_REPEATED: Final = rf"(?:{_LITERAL}|\.|{_CLASS})[*+?]?"
_CHOICE: Final = rf"{_OPEN}(?:{_LITERAL}|\|)*\)\??"
_BRANCH: Final = rf"\^?(?:{_COUNTED}|{_REPEATED}|{_CHOICE})*\$?"
_LIST: Final = rf"{_BRANCH}(?:\|{_BRANCH})*"
_PATTERN: Final = re.compile(rf"{_LIST}|\^?{_OPEN}{_LIST}\)\$?")

_QUOTED_CHARACTERS_MAX: Final = 40


def check_pattern(pattern: str) -> None:
    """Raise PromqlError, naming the rule, unless the grammar produces the pattern within its limits."""
    shown = pattern if len(pattern) <= _QUOTED_CHARACTERS_MAX else f"{pattern[:_QUOTED_CHARACTERS_MAX]}…"
    subject = f"the pattern {quote_string(shown)}"

    size_bytes = len(pattern.encode())
    if size_bytes > PATTERN_BYTES_MAX:
        raise PromqlError(f"{subject} has {size_bytes} bytes, the limit is {PATTERN_BYTES_MAX}")
    if not _PATTERN.fullmatch(pattern):
        raise PromqlError(
            f"{subject} is outside the grammar: groups hold only literals and do not repeat, only classes such as "
            "[a-z] have counts (up to 16), and there are no flags or negated classes"
        )
    unescaped = re.sub(_ESCAPED, "", pattern)
    operator_count = sum(map(unescaped.count, "*+?{("))
    if operator_count > OPERATORS_MAX:
        raise PromqlError(f"{subject} has {operator_count} of the characters *+?{{(, the limit is {OPERATORS_MAX}")


def check_matchers(query: str) -> None:
    """Apply `check_pattern` to every pattern in the selectors of a query."""
    for matchers in find_matchers(query):
        for matcher in matchers:
            if "~" in matcher.operator:
                check_pattern(matcher.value)


def is_allowed_pattern(pattern: str) -> bool:
    """Return whether `check_pattern` accepts a pattern."""
    try:
        check_pattern(pattern)
    except PromqlError:
        return False
    return True


def join_names(names: Sequence[str]) -> str:
    """Return the pattern for a list of Kubernetes names or label values, whose only special character is the dot.

    As in prometheus-adapter, a dot matches any character. A list that is too long for the grammar must consist of
    literals, so there a dot matches only itself. `[.]` needs no backslash, which a rule's template would not quote.
    """
    pattern = "|".join(names)
    return pattern if len(pattern) <= PATTERN_BYTES_MAX else pattern.replace(".", "[.]")
