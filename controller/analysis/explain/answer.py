"""What `/explain/{namespace}/{name}` answers; `docs/explain-schema.json` is made from these types."""

from inspect import cleandoc
from typing import Any, Final

import msgspec

from controller.analysis.explain.sections import Explained

PATH: Final = "/explain/{namespace}/{name}"
LAST_DEFAULT: Final = 1
LAST_MAX: Final = 100
WORDS: Final = "words"
"""The `detail` query value that omits the raw inputs and results from the response."""


class SyncTold(msgspec.Struct, frozen=True, rename="camel"):
    """One sync of an HPA.

    Attributes:
        time: The time of the decision, in RFC 3339 format.
        replicas: The current replicas, or None if the scale could not be read.
        desired: The desired replicas, or None if they could not be computed.
        scaled_to: The count written to the scale subresource, or None.
        why: A short summary of the reasons.
        withheld: The reason writes were blocked, or None.
        explained: The full explanation, if available.
        spec, observation, history, decision, conclusion: The algorithm's raw inputs and results. Their fields may
            change between releases.
    """

    time: str
    replicas: int | None
    desired: int | None
    scaled_to: int | None
    why: str
    withheld: Any = None
    explained: Explained | None = None
    spec: Any = None
    observation: Any = None
    history: Any = None
    decision: Any = None
    conclusion: Any = None


class Answer(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """Recent syncs of one HPA, oldest first. `partial` describes anything missing from the response."""

    hpa: str
    syncs: tuple[SyncTold, ...]
    version: str = ""
    partial: str = ""


class Refusal(msgspec.Struct, frozen=True):
    """The body of an error response."""

    error: str


def schema() -> bytes:
    """Return the JSON schema of `ExplainResponse`."""
    told = msgspec.json.schema(Answer)
    for described in told["$defs"].values():
        if "description" in described:  # Docstrings keep their source indentation before Python 3.13.
            described["description"] = cleandoc(described["description"])
    return msgspec.json.format(msgspec.json.encode(told), indent=2) + b"\n"
