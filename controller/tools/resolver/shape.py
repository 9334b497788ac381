"""Read what a written query computes: which series it uses and how, and whether its result is a total or an average."""

import re
from typing import Final, Literal, NamedTuple

import msgspec
import promql_parser as ast

from controller.metrics.prometheus.promql.queries import parse_query
from controller.metrics.prometheus.promql.selectors import NAME, Matcher
from controller.tools.resolver.model import Selector

RATES: Final = frozenset(("rate", "irate", "increase"))
_OPERATORS: Final = {"Equal": "=", "NotEqual": "!=", "Re": "=~", "NotRe": "!~"}
_POD_COUNT: Final = re.compile(r"replicas|^up$|^kube_pod_")
_KEEPS_UNIT: Final = re.compile(r"i?rate|(avg|max|min|last)_over_time|label_(replace|join)|vector")
_IGNORES_VALUE: Final = re.compile(r"count.*|group|absent.*|timestamp|present_over_time|changes|resets|i?delta|deriv")

Kind = Literal["series", "total", "average", "extreme", "ratio", "count", "number", "unknown"]
"""`series` has no aggregation yet, `ratio` is a fraction or a quantile, and `count` is a number of pods."""


class Aggregation(NamedTuple):
    """An aggregation with its `by` or `without` labels."""

    operation: str
    labels: tuple[str, ...]
    is_without: bool

    def drops(self, label: str) -> bool:
        """Return whether the aggregation merges series that differ in a label."""
        return (label in self.labels) is self.is_without


class Use(msgspec.Struct, frozen=True):
    """A selector in a query. `functions` and `aggregations` enclose it, innermost first.

    `is_auxiliary` is set if the selector only filters, labels or replaces the result.
    """

    selector: Selector = Selector("")
    range_s: float = 0
    functions: tuple[str, ...] = ()
    aggregations: tuple[Aggregation, ...] = ()
    is_auxiliary: bool = False

    @property
    def reads_value(self) -> bool:
        """Whether the result depends on the level of the series, and not only on its changes or its existence."""
        names = (*self.functions, *(item.operation for item in self.aggregations))
        return not any(name in RATES or _IGNORES_VALUE.fullmatch(name) for name in names)

    def find_merge(self, label: str) -> str:
        """Return the first aggregation that merges a label's values. An HPA adds up the series that remain."""
        return next((item.operation for item in self.aggregations if item.drops(label)), "sum")


class Shape:
    """The structure of a query.

    Attributes:
        text: The normalized query.
        uses: The selectors that have a series name.
        kind: What the result is.
        keeps_unit: Whether the result has the unit of its series, or that unit per second.
        has_offset: Whether a selector reads the past.
        has_fallback: Whether `or` replaces an absent result.
    """

    def __init__(self, query: str) -> None:
        """Parse a query. Raise PromqlError if it is invalid."""
        self.uses: list[Use] = []
        self.keeps_unit = True
        self.has_offset = False
        self.has_fallback = False
        self.text = parse_query(query).text
        self.kind = self._visit(ast.parse(self.text), Use())

    @property
    def main_uses(self) -> list[Use]:
        """The selectors that the value is computed from."""
        return [use for use in self.uses if not use.is_auxiliary]

    def _visit(self, node: ast.Expr, use: Use) -> Kind:
        replace = msgspec.structs.replace
        match node:
            case ast.VectorSelector():
                return self._visit_selector(node, use)
            case ast.MatrixSelector():
                return self._visit(node.vector_selector, replace(use, range_s=node.range.total_seconds()))
            case ast.ParenExpr() | ast.SubqueryExpr() | ast.UnaryExpr():
                return self._visit(node.expr, use)
            case ast.AggregateExpr():
                modifier = node.modifier
                operation = str(node.op)
                is_without = modifier is not None and modifier.type == ast.AggModifierType.Without
                step = Aggregation(operation, tuple(modifier.labels) if modifier else (), is_without)
                inner = self._visit(node.expr, replace(use, aggregations=(step, *use.aggregations)))
                self.keeps_unit &= use.is_auxiliary or operation in ("sum", "avg", "max", "min")
                return _aggregate(operation, inner)
            case ast.Call():
                name = node.func.name
                self.keeps_unit &= use.is_auxiliary or bool(_KEEPS_UNIT.fullmatch(name))
                kinds = [self._visit(item, replace(use, functions=(name, *use.functions))) for item in node.args]
                if name in ("histogram_quantile", "histogram_avg", "histogram_fraction"):
                    return "ratio"
                return next((kind for kind in kinds if kind != "number"), "number")
            case ast.BinaryExpr():
                return self._visit_binary(node, use)
            case _:
                return "number"

    def _visit_selector(self, node: ast.VectorSelector, use: Use) -> Kind:
        matchers = [
            Matcher(item.name, _OPERATORS[str(item.op).rpartition(".")[2]], item.value)
            for item in node.matchers.matchers
        ]
        name = node.name or next((item.value for item in matchers if item[:2] == (NAME, "=")), "")
        self.has_offset |= node.offset is not None
        is_count = bool(_POD_COUNT.search(name))
        if name:
            selector = Selector(name, tuple(dict.fromkeys(item for item in matchers if item.label != NAME)))
            self.uses.append(msgspec.structs.replace(use, selector=selector))
        self.keeps_unit &= bool(name)
        return "count" if is_count else "series"

    def _visit_binary(self, node: ast.BinaryExpr, use: Use) -> Kind:
        operator = str(node.op)
        is_join = operator == "*" and node.modifier is not None and bool(node.modifier.group_labels)
        is_filter = is_join or operator in ("or", "and", "unless")
        start = len(self.uses)
        left = self._visit(node.lhs, use)
        right = self._visit(node.rhs, msgspec.structs.replace(use, is_auxiliary=True) if is_filter else use)
        self.keeps_unit &= use.is_auxiliary or operator == "or" or is_join
        self.has_fallback |= operator == "or"
        if is_filter or right == "number" or operator not in "+-*/":
            return left
        if operator == "/":
            # A backlog divided by the capacity of one pod is no fraction, but a number of pods.
            families = {re.sub("_(sum|count|total|bucket)$", "", item.selector.name) for item in self.uses[start:]}
            return "average" if right == "count" else "ratio" if len(families) == 1 else "unknown"
        if left == "number":
            return right
        if operator == "*":
            return "total" if "count" in (left, right) else "unknown"
        return left if left == right else "total" if {left, right} <= {"series", "total", "extreme"} else "unknown"


def _aggregate(operation: str, inner: Kind) -> Kind:
    if operation in ("count", "group"):
        return "count"
    if inner in ("ratio", "count", "number"):
        return "total" if (operation, inner) == ("sum", "ratio") else inner
    if operation == "sum":
        return "total"
    if operation in ("avg", "quantile"):
        return "average"
    return inner if inner in ("average", "unknown") else "extreme"
