"""The custom metrics annotations of Kubernetes 1.5, which predate `spec.metrics`."""

from collections.abc import Mapping
from typing import Final

import msgspec

from controller.api import quantity
from controller.api.limits import QUERIES_CHARACTERS_MAX
from controller.api.parse_cache import cache_by_size
from controller.util.text import printable

TARGETS_KEY: Final = "alpha/target.custom-metrics.podautoscaler.kubernetes.io"
STATUS_KEY: Final = "alpha/status.custom-metrics.podautoscaler.kubernetes.io"

_EXAMPLE: Final = '{"items":[{"name":"qps","value":"15"}]}'
_TARGETS_MAX: Final = 100


class CustomTargets(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """The parsed target annotation.

    Attributes:
        averages_milli: Each metric's name and target average per pod, in order.
        reason, problem: The event reason and message if the annotation is invalid, otherwise "".
    """

    averages_milli: tuple[tuple[str, int], ...] = ()
    reason: str = ""
    problem: str = ""


class _Item(msgspec.Struct):
    name: str
    value: str | int | float


class _ItemList(msgspec.Struct):
    items: list[_Item] | None = None


@cache_by_size(8 * 1024 * 1024)
def parse_custom_targets(text: str) -> CustomTargets:
    """Parse the target annotation, with the checks that the API server of 1.5 made. "" has no targets."""
    if not text:
        return CustomTargets()
    reason = "FailedParseCustomMetricsAnnotation"
    if len(text) > QUERIES_CHARACTERS_MAX:
        return CustomTargets((), reason, f"annotation {TARGETS_KEY} is longer than {QUERIES_CHARACTERS_MAX} characters")
    try:
        items = msgspec.json.decode(text, type=_ItemList).items or []
        targets = tuple((item.name, quantity.milli(str(item.value))) for item in items)
    except (ValueError, RecursionError) as error:
        problem = printable(str(error), 200)
    else:
        if not targets:
            reason = "NoCustomMetricsInAnnotation"
            problem = "it has no items"
        elif len(targets) > _TARGETS_MAX:
            problem = f"it has more than {_TARGETS_MAX} items"
        elif not all(name and milli > 0 for name, milli in targets):
            problem = "every item needs a name and a positive value"
        else:
            return CustomTargets(targets)
    return CustomTargets((), reason, f"invalid annotation {TARGETS_KEY}: {problem}; example: {_EXAMPLE}")


def with_status_annotation(metadata: bytes, averages: Mapping[str, quantity.Quantity]) -> bytes:
    """Return an HPA's metadata JSON with the status annotation set to these averages by metric name."""
    fields = msgspec.json.decode(metadata)
    value = msgspec.json.encode(_ItemList([_Item(name, str(average)) for name, average in averages.items()]))
    fields["annotations"] = {**(fields.get("annotations") or {}), STATUS_KEY: value.decode()}
    return msgspec.json.encode(fields)
