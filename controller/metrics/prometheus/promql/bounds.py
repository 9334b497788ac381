"""Bound the work and memory that an untrusted query can cost Prometheus.

The check is a list of what is allowed. It names every function and aggregation whose cost the bounds cover, and every
place where a string may stand. Prometheus limits the samples of a query, but not its series, labels or patterns.
"""

import math
from datetime import timedelta
from typing import Final, NamedTuple

import promql_parser as parsed

from controller.metrics.prometheus.promql.literals import Masked, PromqlError
from controller.metrics.prometheus.promql.patterns import estimate_compiled_size
from controller.metrics.prometheus.promql.selectors import NAME

SELECTORS_MAX: Final = 20
RANGE_MAX: Final = timedelta(hours=1)
OFFSET_MAX: Final = timedelta(days=7)
STEPS_MAX: Final = 720
"""The evaluations of the innermost subquery. Nested subqueries multiply."""

SELECTOR_STEPS_MAX: Final = 2 * STEPS_MAX
"""The evaluations of all selectors together. Prometheus may hold a sample of each series for each evaluation."""

JOIN_STEPS_MAX: Final = 30
"""The evaluations of a join that copies labels. It can turn each series into a new series at every step."""

GROUPED_K_MAX: Final = 20
"""The k of topk and bottomk with groups. Prometheus reserves k samples for each group, even if it has one series."""

ADDED_LABEL_BYTES_MAX: Final = 2048
"""The bytes of labels that a query may add for each stored series."""

STORED_VALUE_BYTES: Final = 128
"""The assumed size of a stored label value, each time that a query copies one."""

PATTERNS_SIZE_MAX: Final = 10_000
"""The sum of `estimate_compiled_size` over the patterns of a query."""

CAPTURING_PATTERN_SIZE_MAX: Final = 512
"""The size of the pattern of label_replace. Capturing is slow, and the timeout does not interrupt the function."""

STRING_BYTES_MAX: Final = {
    "label name": 128,
    "metric name": 255,
    "label value": 512,
    "pattern": 2000,
    "replacement": 256,
    "separator": 256,
}

AGGREGATIONS: Final = frozenset(
    ("sum", "avg", "min", "max", "count", "group", "stddev", "stdvar", "quantile", "topk", "bottomk")
)
"""`count_values` is missing, because it creates a series for each value."""

_OVER_TIME: Final = ("avg", "min", "max", "sum", "count", "quantile", "stddev", "stdvar", "last", "present", "absent")
FUNCTIONS: Final = frozenset(
    (
        *("rate", "irate", "increase", "delta", "idelta", "deriv", "predict_linear", "changes", "resets"),
        *(f"{name}_over_time" for name in _OVER_TIME),
        *(f"histogram_{name}" for name in ("avg", "count", "fraction", "quantile", "stddev", "stdvar", "sum")),
        *("abs", "ceil", "floor", "round", "sgn", "sqrt", "exp", "ln", "log2", "log10"),
        *("clamp", "clamp_min", "clamp_max"),
        *("sin", "cos", "tan", "asin", "acos", "atan", "sinh", "cosh", "tanh", "asinh", "acosh", "atanh"),
        *("deg", "rad", "pi"),
        *("time", "timestamp", "minute", "hour", "day_of_week", "day_of_month", "day_of_year", "days_in_month"),
        *("month", "year"),
        *("absent", "scalar", "vector", "sort", "sort_desc", "label_replace", "label_join"),
    )
)

_DEFAULT_STEP: Final = timedelta(seconds=15)
"""Assumed for a subquery without a step, which uses Prometheus's evaluation interval."""

_ZERO: Final = timedelta()
_PATTERN_OPERATORS: Final = (parsed.MatchOp.Re, parsed.MatchOp.NotRe)


class _Window(NamedTuple):
    """The sum of the ranges and of the offsets around a node, and how often Prometheus evaluates the node."""

    span: timedelta = _ZERO
    offset: timedelta = _ZERO
    steps: float = 1.0


class _Labels(NamedTuple):
    """The size of the labels of a node's result.

    Attributes:
        value_bytes: The longest value.
        added_bytes: What the query has added to one series.
        copies: The most series that one stored series has become.
    """

    value_bytes: int = STORED_VALUE_BYTES
    added_bytes: int = 0
    copies: int = 1

    def add(self, name: str, value_bytes: int) -> "_Labels":
        """Return the size with one more label."""
        added_bytes = self.added_bytes + len(name.encode()) + value_bytes
        return _Labels(max(self.value_bytes, value_bytes), added_bytes, self.copies)


def check_bounds(root: parsed.Expr, masked: Masked) -> None:
    """Raise PromqlError if a query exceeds a bound, or has a construct that the bounds do not cover."""
    checker = _Checker(masked)
    checker.check(root, _Window())
    if checker.selector_count > SELECTORS_MAX:
        raise PromqlError(f"the query has {checker.selector_count} selectors, the limit is {SELECTORS_MAX}")
    if checker.selector_steps > SELECTOR_STEPS_MAX:
        raise PromqlError(
            f"the selectors are evaluated for {checker.selector_steps:.0f} steps in total, the limit is "
            f"{SELECTOR_STEPS_MAX}; use a longer step"
        )


class _Checker:
    """Checks the nodes of one query. The window passes down the tree, and the size of the labels passes up."""

    def __init__(self, masked: Masked) -> None:
        self._masked = masked
        self._patterns_size = 0
        self.selector_count = 0
        self.selector_steps = 0.0

    def check(self, node: parsed.Expr, window: _Window) -> _Labels:
        match node:
            case parsed.NumberLiteral():
                labels = _Labels()
            case parsed.VectorSelector():
                labels = self._check_selector(node, window)
            case parsed.MatrixSelector():
                labels = self._check_selector(node.vector_selector, _add_range(window, node.range))
            case parsed.SubqueryExpr():
                labels = self.check(node.expr, _enter_subquery(window, node))
            case parsed.ParenExpr() | parsed.UnaryExpr():
                labels = self.check(node.expr, window)
            case parsed.BinaryExpr():
                labels = self._check_binary(node, window)
            case parsed.AggregateExpr():
                labels = self._check_aggregation(node, window)
            case parsed.Call():
                labels = self._check_call(node, window)
            case _:
                raise PromqlError("a string is allowed only in a matcher, label_replace or label_join")

        added_bytes = labels.added_bytes * labels.copies
        if added_bytes > ADDED_LABEL_BYTES_MAX:
            raise PromqlError(
                f"the query can add {added_bytes} bytes of labels per series, the limit is "
                f"{ADDED_LABEL_BYTES_MAX}; copy fewer label values"
            )
        return labels

    def _check_selector(self, node: parsed.VectorSelector, window: _Window) -> _Labels:
        _add_offset(window, node)
        self.selector_count += 1
        self.selector_steps += window.steps

        names = [node.name or ""]
        for matcher in node.matchers.matchers:
            label = self._check_label(matcher.name)
            value = self._masked.get_string(matcher.value)
            if matcher.op in _PATTERN_OPERATORS:
                self._check_pattern(value)
            elif label == NAME and matcher.op == parsed.MatchOp.Equal:
                names.append(value)
            else:
                _check_string(value, "label value")

        if not any(names):
            raise PromqlError("every selector needs a metric name, as in http_requests_total{...}")
        for name in names:
            _check_string(name, "metric name")
        return _Labels()

    def _check_binary(self, node: parsed.BinaryExpr, window: _Window) -> _Labels:
        left = self.check(node.lhs, window)
        right = self.check(node.rhs, window)
        modifier = node.modifier
        matched = modifier.matching.labels if modifier and modifier.matching else []
        copied = (modifier.group_labels if modifier else None) or []
        for token in (*matched, *copied):
            self._check_label(token)

        if not copied:
            return _find_largest([left, right])
        if window.steps > JOIN_STEPS_MAX:
            raise PromqlError(
                f"a subquery around a join that copies labels has {window.steps:.0f} steps, the limit is "
                f"{JOIN_STEPS_MAX}; use a longer step, or join outside the subquery"
            )
        largest = _find_largest([left, right])
        copies = max(largest.copies, math.ceil(window.steps))
        return _Labels(largest.value_bytes, left.added_bytes + right.added_bytes, copies)

    def _check_aggregation(self, node: parsed.AggregateExpr, window: _Window) -> _Labels:
        if str(node.op) not in AGGREGATIONS:
            raise PromqlError(f"the aggregation {node.op} is not allowed in an annotation; use a configured query")
        for token in node.modifier.labels if node.modifier else ():
            self._check_label(token)
        if str(node.op) in ("topk", "bottomk") and node.modifier is not None:
            _check_grouped_k(node)
        if node.param is not None:
            self.check(node.param, window)
        return self.check(node.expr, window)

    def _check_call(self, node: parsed.Call, window: _Window) -> _Labels:
        name = node.func.name
        if name not in FUNCTIONS:
            raise PromqlError(f"the function {name} is not allowed in an annotation; use a configured query")
        if name == "label_replace":
            return self._check_label_replace(node, window)
        if name == "label_join":
            return self._check_label_join(node, window)

        labels = _find_largest([self.check(argument, window) for argument in node.args])
        if name in ("absent", "absent_over_time"):
            # The result gets a label for each equality matcher.
            for matcher in _list_matchers(node.args[0]):
                if matcher.op == parsed.MatchOp.Equal:
                    value = self._masked.get_string(matcher.value)
                    labels = labels.add(self._masked.get_label(matcher.name), len(value.encode()))
        return labels

    def _check_label_replace(self, node: parsed.Call, window: _Window) -> _Labels:
        labels = self.check(node.args[0], window)
        target, replacement, source, pattern = self._get_strings(node)
        _check_string(target, "label name")
        _check_string(source, "label name")
        _check_string(replacement, "replacement")
        self._check_pattern(pattern)
        if estimate_compiled_size(pattern) > CAPTURING_PATTERN_SIZE_MAX:
            raise PromqlError(
                f"the pattern of label_replace has more than {CAPTURING_PATTERN_SIZE_MAX} characters when its repeat "
                "counts are written out; use + or * instead of a count"
            )
        return labels.add(target, len(replacement.encode()) + replacement.count("$") * labels.value_bytes)

    def _check_label_join(self, node: parsed.Call, window: _Window) -> _Labels:
        labels = self.check(node.args[0], window)
        target, separator, *sources = self._get_strings(node)
        for label in (target, *sources):
            _check_string(label, "label name")
        _check_string(separator, "separator")
        return labels.add(target, len(sources) * (len(separator.encode()) + labels.value_bytes))

    def _get_strings(self, node: parsed.Call) -> list[str]:
        """Return the arguments after the first, which must be plain strings."""
        strings = []
        for argument in node.args[1:]:
            if not isinstance(argument, parsed.StringLiteral):
                raise PromqlError(f"each further argument of {node.func.name} must be a string without parentheses")
            strings.append(self._masked.get_string(argument.val))
        return strings

    def _check_label(self, token: str) -> str:
        label = self._masked.get_label(token)
        _check_string(label, "label name")
        return label

    def _check_pattern(self, pattern: str) -> None:
        _check_string(pattern, "pattern")
        self._patterns_size += estimate_compiled_size(pattern)
        if self._patterns_size > PATTERNS_SIZE_MAX:
            raise PromqlError(
                f"the patterns have more than {PATTERNS_SIZE_MAX} characters when their repeat counts are written "
                "out; use + or * instead of a count"
            )


def _check_string(text: str, role: str) -> None:
    size_bytes = len(text.encode())
    if size_bytes > STRING_BYTES_MAX[role]:
        raise PromqlError(f"a {role} has {size_bytes} bytes, the limit is {STRING_BYTES_MAX[role]}")


def _check_grouped_k(node: parsed.AggregateExpr) -> None:
    is_small = isinstance(node.param, parsed.NumberLiteral) and node.param.val <= GROUPED_K_MAX
    if not is_small:
        raise PromqlError(f"with by or without, the first argument of {node.op} must be a number up to {GROUPED_K_MAX}")


def _find_largest(operands: list[_Labels]) -> _Labels:
    """Return the size of a result whose series each come from one of the operands."""
    value_bytes = max((labels.value_bytes for labels in operands), default=STORED_VALUE_BYTES)
    added_bytes = max((labels.added_bytes for labels in operands), default=0)
    copies = max((labels.copies for labels in operands), default=1)
    return _Labels(value_bytes, added_bytes, copies)


def _list_matchers(node: parsed.Expr) -> list[parsed.Matcher]:
    """Return the matchers of a node that is only a selector."""
    while isinstance(node, parsed.ParenExpr):
        node = node.expr
    if isinstance(node, parsed.MatrixSelector):
        node = node.vector_selector
    return node.matchers.matchers if isinstance(node, parsed.VectorSelector) else []


def _add_range(window: _Window, span: timedelta) -> _Window:
    if window.span + span > RANGE_MAX:
        raise PromqlError("the range is too long: nested ranges must add up to at most 1h")
    return window._replace(span=window.span + span)


def _add_offset(window: _Window, node: parsed.VectorSelector | parsed.SubqueryExpr) -> _Window:
    if node.at is not None:
        raise PromqlError("the @ modifier is not allowed; use offset")
    offset = node.offset or _ZERO
    if offset < _ZERO or window.offset + offset > OFFSET_MAX:
        raise PromqlError(f"offsets must not be negative, and must add up to at most {OFFSET_MAX.days}d")
    return window._replace(offset=window.offset + offset)


def _enter_subquery(outer: _Window, node: parsed.SubqueryExpr) -> _Window:
    span = node.range or _ZERO
    step = node.step or _DEFAULT_STEP
    window = _add_range(_add_offset(outer, node), span)

    # Prometheus evaluates an inner subquery over all the ranges around it, at the inner step.
    steps = max(outer.steps * max(1, span / step), window.span / step)
    if steps > STEPS_MAX:
        raise PromqlError(f"the subquery has {steps:.0f} steps, the limit is {STEPS_MAX}; use a longer step")
    return window._replace(steps=steps)
