"""Field selectors, and label selectors in the JSON forms that workloads use."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

import msgspec

from controller.api.selectors import LabelSelector, LabelSelectorRequirement, Selector, from_object

if TYPE_CHECKING:
    from collections.abc import Mapping


def convert_label_selector(selector: Mapping[str, Any] | None) -> Selector:
    """Convert a metav1.LabelSelector; None gives an empty selector. Raise `ValueError` if it is invalid."""
    selector = selector or {}
    labels = sorted((key, str(value)) for key, value in (selector.get("matchLabels") or {}).items())
    expressions = tuple(
        LabelSelectorRequirement(item.get("key", ""), item.get("operator", ""), tuple(map(str, item.get("values", ()))))
        for item in selector.get("matchExpressions") or ()
    )
    return from_object(LabelSelector(tuple(labels), expressions))


def convert_label_map(labels: Mapping[str, str] | None) -> Selector:
    """Convert a label map, such as a ReplicationController's selector."""
    return convert_label_selector({"matchLabels": labels})


class FieldRequirement(msgspec.Struct, frozen=True):
    """One term of a field selector: `field=value`, or `field!=value` if negated."""

    field: str
    value: str
    negated: bool = False


def parse_field_selector(text: str) -> tuple[FieldRequirement, ...]:
    """Parse a `fieldSelector` parameter. Raise `ValueError` for a term without an operator."""
    requirements = []
    for term in re.split(r"(?<!\\),", text):
        if not term:
            continue
        match = re.match(r"(.*?)(!=|==|=)(.*)", term, re.DOTALL)
        if match is None:
            raise ValueError(f"invalid selector: '{text}'; can't understand '{term}'")
        value = re.sub(r"\\([\\,=])", r"\1", match.group(3))
        requirements.append(FieldRequirement(match.group(1).strip(), value, match.group(2) == "!="))
    return tuple(requirements)
