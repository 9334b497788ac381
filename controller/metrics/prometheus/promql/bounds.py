"""Bound the data that an untrusted query can make Prometheus read."""

from datetime import timedelta
from typing import Final

import promql_parser as parsed

from controller.metrics.prometheus.promql.literals import Masked, PromqlError
from controller.metrics.prometheus.promql.selectors import NAME

SELECTORS_MAX: Final = 20
RANGE_MAX: Final = timedelta(hours=1)
OFFSET_MAX: Final = timedelta(days=7)
STEPS_MAX: Final = 720
"""The evaluations of the innermost subquery. Nested subqueries multiply."""

LABEL_COPIES_MAX: Final = 16
"""The most copies of a value by label_replace and label_join. Prometheus limits samples, but not label sizes."""

LABEL_TEXT_MAX: Final = 256
_TEXT_ARGUMENT: Final = 2

_DEFAULT_STEP: Final = timedelta(seconds=15)
"""Assumed for a subquery without a step, which uses Prometheus's evaluation interval."""

_ZERO: Final = timedelta()


def check_bounds(root: parsed.Expr, masked: Masked) -> None:
    """Raise PromqlError if a query exceeds a bound. The ranges and offsets around a selector add up."""
    pending = [(root, _ZERO, _ZERO, 1.0, 1)]
    selector_count = 0
    while pending:
        node, span, offset, steps, copies = pending.pop()
        copies = _check_copies(node, masked, copies)
        if isinstance(node, parsed.MatrixSelector | parsed.SubqueryExpr):
            span += node.range or _ZERO
        if isinstance(node, parsed.SubqueryExpr):
            # Prometheus evaluates an inner subquery over all the ranges around it, at the inner step.
            step = node.step or _DEFAULT_STEP
            steps = max(steps * max(1, (node.range or _ZERO) / step), span / step)
        if isinstance(node, parsed.VectorSelector | parsed.SubqueryExpr):
            if node.at is not None:
                raise PromqlError("the @ modifier is not allowed; use offset")
            offset += node.offset or _ZERO
            if (node.offset or _ZERO) < _ZERO or offset > OFFSET_MAX:
                raise PromqlError(f"offsets must not be negative, and must add up to at most {OFFSET_MAX.days}d")
        if span > RANGE_MAX:
            raise PromqlError("the range is too long: nested ranges must add up to at most 1h")
        if steps > STEPS_MAX:
            raise PromqlError(f"the subquery has {steps:.0f} steps, the limit is {STEPS_MAX}; use a longer step")
        if isinstance(node, parsed.VectorSelector):
            names = (
                item.value
                for item in node.matchers.matchers
                if (masked.get_label(item.name), item.op) == (NAME, parsed.MatchOp.Equal)
            )
            if not node.name and not any(map(masked.get_string, names)):
                raise PromqlError("every selector needs a metric name, as in http_requests_total{...}")
            selector_count += 1
        pending += ((child, span, offset, steps, copies) for child in _get_children(node))
    if selector_count > SELECTORS_MAX:
        raise PromqlError(f"the query has {selector_count} selectors, the limit is {SELECTORS_MAX}")


def _check_copies(node: parsed.Expr, masked: Masked, copies: int) -> int:
    """Return how often a label value below `node` can be copied, given the `copies` that the nodes above it make."""
    if not isinstance(node, parsed.Call) or node.func.name not in ("label_replace", "label_join"):
        return copies
    literal = node.args[_TEXT_ARGUMENT]
    if not isinstance(literal, parsed.StringLiteral) or len(text := masked.get_string(literal.val)) > LABEL_TEXT_MAX:
        raise PromqlError(
            f"the third argument of {node.func.name} must be a string of up to {LABEL_TEXT_MAX} characters"
        )
    copies *= max(1, text.count("$") if node.func.name == "label_replace" else len(node.args) - _TEXT_ARGUMENT - 1)
    if copies > LABEL_COPIES_MAX:
        raise PromqlError(f"the query copies a label value {copies} times, the limit is {LABEL_COPIES_MAX}")
    return copies


def _get_children(node: parsed.Expr) -> list[parsed.Expr]:
    """Return the operands of a node. `Renderer` has already rejected other kinds of nodes with operands."""
    match node:
        case parsed.MatrixSelector():
            return [node.vector_selector]
        case parsed.ParenExpr() | parsed.UnaryExpr() | parsed.SubqueryExpr():
            return [node.expr]
        case parsed.BinaryExpr():
            return [node.lhs, node.rhs]
        case parsed.AggregateExpr():
            return [node.expr] if node.param is None else [node.param, node.expr]
        case parsed.Call():
            return node.args
        case _:
            return []
