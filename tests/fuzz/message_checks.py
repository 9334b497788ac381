"""Check that error messages are short, single lines that locate the problem."""

import re
from typing import Final

from tests.fuzz.targets import Outcome

MESSAGE_CHARACTERS_MAX: Final = 1_500
"""Enough for a field path and a long server message, but not for an unbounded value."""

MESSAGES_MAX: Final = 2_000

_LOCATION: Final = re.compile(r"at `\$\.|^fuzz\.(jsonl|yaml):([1-9]| the file is empty)|\(byte [0-9]+\)")
_WHOLE_DOCUMENT: Final = re.compile(
    r"^(Expected `|Object missing required field|Object contains|Input data was truncated|nested too deeply|"
    r"Invalid UTF-8|a bookmark without|Number out of range|a watch event is longer|'utf-8' codec|metrics of pod )"
)
"""Messages about the whole document, which need no field path."""

_UNPRINTABLE: Final = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")


def check_messages(outcome: Outcome) -> str | None:
    """Describe the first problem with the outcome's messages, or return None."""
    if not outcome.accepted and not outcome.messages:
        return "rejected without a message"
    if len(outcome.messages) > MESSAGES_MAX:
        return f"{len(outcome.messages)} messages about one input"
    for message in outcome.messages:
        found = _check_message(message, outcome)
        if found is not None:
            return f"{found}: {message[:300]!r}"
    return None


def normalize(message: str) -> str:
    """Remove quoted values and numbers, so that similar messages compare equal."""
    return re.sub(r"'[^']*'|\"[^\"]*\"|`[^`]*`|[0-9]+", "…", message)[:80]


def _check_message(message: str, outcome: Outcome) -> str | None:
    if not message.strip():
        return "an empty message"
    if len(message) > MESSAGE_CHARACTERS_MAX:
        return f"a message of {len(message)} characters"
    odd = _UNPRINTABLE.search(message)
    if odd is not None:
        return f"the character {odd[0]!r} in a message"
    if (
        outcome.needs_location
        and not outcome.accepted
        and _LOCATION.search(message) is None
        and _WHOLE_DOCUMENT.match(message) is None
    ):
        return "a message without a location"
    return None
