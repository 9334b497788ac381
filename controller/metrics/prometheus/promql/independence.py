"""Prove that a query computes the result of each object from the series of that object only.

For such a query, selecting some objects gives the same result as selecting all objects and dropping the others from the
result. The proof is an induction over the parsed query. It accepts only the constructs that are listed here, so an
unknown function makes it fail.
"""

from enum import Enum, auto
from typing import Final

import promql_parser as parsed

from controller.api.parse_cache import cache_by_size
from controller.metrics.prometheus.promql.literals import Masked, PromqlError, mask
from controller.metrics.prometheus.promql.queries import parse_query
from controller.metrics.prometheus.promql.selectors import format_label

ANY_VALUE: Final = ".*"
"""The pattern that selects all objects. Unlike `.+`, it does not make Prometheus read the index of every object."""

_CACHE_BYTES: Final = 8 * 1024 * 1024
_AGGREGATIONS: Final = frozenset(("sum", "avg", "min", "max", "count", "group", "stddev", "stdvar", "quantile"))
_OVER_TIME: Final = ("avg", "min", "max", "sum", "count", "quantile", "stddev", "stdvar", "last", "present")
_PER_SERIES: Final = frozenset(
    (
        *("rate", "irate", "increase", "delta", "idelta", "deriv", "predict_linear", "changes", "resets"),
        *(f"{name}_over_time" for name in _OVER_TIME),
        *("abs", "ceil", "floor", "round", "sgn", "sqrt", "exp", "ln", "log2", "log10"),
        *("clamp", "clamp_min", "clamp_max", "time", "timestamp"),
        *("histogram_avg", "histogram_count", "histogram_sum"),
    )
)
"""Functions that compute each series from one series, and keep its labels."""

_RELABELING: Final = ("label_replace", "label_join")


class _Kind(Enum):
    """The classes of expressions. In both kinds of vector, a series depends only on series of the same object."""

    CONSTANT = auto()
    """A number or a string that reads no series."""

    SELECTED = auto()
    """A vector that has only series of the selected objects."""

    UNSELECTED = auto()
    """A vector that is the same whichever objects are selected, such as the other side of a join."""


def format_any_object(label: str) -> str:
    """Return the matcher that selects all objects."""
    return f'{format_label(label)}=~"{ANY_VALUE}"'


@cache_by_size(_CACHE_BYTES)
def is_independent(query: str, label: str, namespace_label: str, namespace: str) -> bool:
    """Return whether the objects of a query are provably independent of each other.

    Args:
        query: A query that selects objects with `format_any_object(label)`.
        label: The label that identifies the object of a series.
        namespace_label: The label that holds the namespace.
        namespace: The namespace to which every selector that selects objects must be restricted.
    """
    try:
        parse_query(query)  # This rejects unsupported syntax, and input that makes the parser panic.
        masked = mask(query)
        proof = _Proof(masked, label, (namespace_label, namespace))
        kind = proof.classify(parsed.parse(masked.text))
    except (PromqlError, RecursionError):
        return False
    # The text of the matcher could also be part of a string, or of the matcher of another label.
    return kind is _Kind.SELECTED and proof.matcher_count == query.count(format_any_object(label))


class _Proof:
    """Classifies the nodes of one query. None means that the objects may depend on each other."""

    def __init__(self, masked: Masked, label: str, namespace: tuple[str, str]) -> None:
        self._masked = masked
        self._label = label
        self._namespace = namespace
        self.matcher_count = 0

    def classify(self, node: parsed.Expr) -> _Kind | None:
        match node:
            case parsed.NumberLiteral() | parsed.StringLiteral():
                return _Kind.CONSTANT
            case parsed.VectorSelector():
                return self._classify_selector(node)
            case parsed.MatrixSelector():
                return self._classify_selector(node.vector_selector)
            case parsed.ParenExpr() | parsed.UnaryExpr() | parsed.SubqueryExpr():
                return self.classify(node.expr)
            case parsed.AggregateExpr():
                return self._classify_aggregation(node)
            case parsed.Call():
                return self._classify_call(node)
            case parsed.BinaryExpr():
                return self._classify_binary(node)
            case _:
                return None

    def _has_label(self, tokens: list[str]) -> bool:
        return self._label in map(self._masked.get_label, tokens)

    def _classify_selector(self, node: parsed.VectorSelector) -> _Kind | None:
        matchers = [
            (item.op, (self._masked.get_label(item.name), self._masked.get_string(item.value)))
            for item in node.matchers.matchers
        ]
        count = matchers.count((parsed.MatchOp.Re, (self._label, ANY_VALUE)))
        if not count:
            return _Kind.UNSELECTED
        self.matcher_count += count
        is_namespaced = any((op, self._namespace) in matchers for op in (parsed.MatchOp.Equal, parsed.MatchOp.Re))
        return _Kind.SELECTED if is_namespaced else None

    def _classify_aggregation(self, node: parsed.AggregateExpr) -> _Kind | None:
        grouping = node.modifier
        if grouping is None or str(node.op) not in _AGGREGATIONS:
            return None
        if self._has_label(grouping.labels) != (grouping.type == parsed.AggModifierType.By):
            return None
        return self._classify_operands([node.expr] if node.param is None else [node.param, node.expr])

    def _classify_call(self, node: parsed.Call) -> _Kind | None:
        name = node.func.name
        if name in _RELABELING:
            target = node.args[1]
            keeps_label = (
                isinstance(target, parsed.StringLiteral) and self._masked.get_string(target.val) != self._label
            )
        elif name == "histogram_quantile":
            keeps_label = self._label != "le"  # It combines the series that differ only in this label.
        else:
            keeps_label = name in _PER_SERIES
        return self._classify_operands(node.args) if keeps_label else None

    def _classify_operands(self, nodes: list[parsed.Expr]) -> _Kind | None:
        """Return the kind of the only operand that is not a constant."""
        kinds = [kind for kind in map(self.classify, nodes) if kind is not _Kind.CONSTANT]
        if not kinds:
            return _Kind.CONSTANT
        return kinds[0] if len(kinds) == 1 else None

    def _classify_binary(self, node: parsed.BinaryExpr) -> _Kind | None:
        left = self.classify(node.lhs)
        right = self.classify(node.rhs)
        if left is None or right is None:
            return None
        if _Kind.CONSTANT in (left, right):
            return right if left is _Kind.CONSTANT else left
        matching = None if node.modifier is None else node.modifier.matching
        if matching and self._has_label(matching.labels) != (matching.type == parsed.LabelModifierType.Include):
            return None
        if left is right:
            return left
        # Matching on the label drops the objects that are not selected, but these two operators keep unmatched series.
        keeps_unselected = str(node.op) == "or" or (str(node.op) == "unless" and left is _Kind.UNSELECTED)
        return None if keeps_unselected else _Kind.SELECTED
