"""Bound the cost of compiling a regular expression. Neither Prometheus's timeout nor its sample limit covers it.

The estimate does not parse the expression, so it cannot misread one. Every doubtful construct makes it larger.
RE2's program size is no substitute: RE2 simplifies expressions such as `(?:a*a*a*){1000}`, which Go expands.
"""

import re
from typing import Final

from controller.metrics.prometheus.promql.literals import PromqlError

_REPEAT: Final = re.compile(r"\{([0-9]+)(?:,([0-9]*))?\}")
_GROUP_ENDS: Final = (")", "\\E", "\\Q")
"""A repeat after other text applies to one character or class. An empty `\\Q\\E` can stand between it and a group."""

_UNICODE_CLASS: Final = re.compile(r"\\[pP]")
_IGNORES_CASE: Final = re.compile(r"\(\?[msU-]*i")


def estimate_compiled_size(pattern: str) -> int:
    """Return the length that a pattern has at most when its repeat counts are written out.

    Raises:
        PromqlError: The pattern has a construct that is expensive whatever its length.
    """
    if _UNICODE_CLASS.search(pattern):
        raise PromqlError("Unicode classes such as \\pL are not allowed in a pattern; use a class such as [a-zA-Z]")
    # Go folds the case of a range one code point at a time.
    if _IGNORES_CASE.search(pattern) and (not pattern.isascii() or "\\x{" in pattern):
        raise PromqlError("a pattern that ignores case must have only ASCII characters")

    size = len(pattern)
    group_repeats = 1
    for repeat in _REPEAT.finditer(pattern):
        count = max(1, int(repeat[1]), int(repeat[2] or 0))
        if pattern.endswith(_GROUP_ENDS, 0, repeat.start()):
            group_repeats *= count
        else:
            size += count
    return size * group_repeats
