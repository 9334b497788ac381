"""Parse, match and format label selectors, like apimachinery's `labels` package."""

import re
from collections.abc import Mapping
from typing import Final, Literal, assert_never
from weakref import WeakKeyDictionary, WeakValueDictionary

import msgspec

from controller.api.limits import SELECTOR_REQUIREMENTS_MAX, SELECTOR_VALUES_MAX

Operator = Literal["=", "!=", "in", "notin", "exists", "!", ">", "<"]
"""An operator in selector syntax. `==` is parsed as `=`, and `exists` is written as a bare key."""

_NAME: Final = r"(?:[A-Za-z0-9](?:[-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)"
_SUBDOMAIN: Final = r"[a-z0-9](?:[-a-z0-9]*[a-z0-9])?(?:\.[a-z0-9](?:[-a-z0-9]*[a-z0-9])?)*"
_KEY: Final = re.compile(rf"(?:({_SUBDOMAIN})/)?{_NAME}")
_VALUE: Final = re.compile(rf"{_NAME}?")
_TOKEN: Final = re.compile(r"[ \t\r\n]*(==|!=|[=!,()<>]|[^ \t\r\n=!,()<>]+)")
_SPECIAL: Final = ("", "=", "!", ",", "(", ")", "<", ">")
"""The first character of each token that is not a key or value. The empty string is the end of input."""

_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,63}")
_INT64: Final = range(-(2**63), 2**63)
_PREFIX_MAX: Final = 253
_PROBLEMS_MAX: Final = 10
OPERATORS_OF_OBJECTS: Final[dict[str, Operator]] = {
    "In": "in",
    "NotIn": "notin",
    "Exists": "exists",
    "DoesNotExist": "!",
}


class SelectorError(ValueError):
    """A label selector is invalid."""


class Requirement(msgspec.Struct, frozen=True, gc=False):
    """A condition on one label. `values` is sorted, and is empty for `exists` and `!`."""

    key: str
    operator: Operator
    values: tuple[str, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the labels satisfy the requirement."""
        value = labels.get(self.key)
        match self.operator:
            case "=" | "in":
                return value is not None and value in self.values
            case "!=" | "notin":
                return value is None or value not in self.values
            case "exists":
                return value is not None
            case "!":
                return value is None
            case ">" | "<":
                number = None if value is None else _parse_int64(value)
                bound = _parse_int64(self.values[0])
                if number is None or bound is None:
                    return False
                return number > bound if self.operator == ">" else number < bound
            case _:
                assert_never(self.operator)

    def __str__(self) -> str:
        match self.operator:
            case "exists":
                return self.key
            case "!":
                return f"!{self.key}"
            case "=" | "!=" | ">" | "<":
                return f"{self.key}{self.operator}{self.values[0]}"
            case "in" | "notin":
                return f"{self.key} {self.operator} ({','.join(self.values)})"
            case _:
                assert_never(self.operator)


class Selector(msgspec.Struct, frozen=True, weakref=True):
    """A parsed selector. An empty selector matches everything.

    `requirements` is sorted by key, and `text` is the canonical string.
    """

    requirements: tuple[Requirement, ...]
    text: str

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the labels satisfy all requirements."""
        return all(requirement.matches(labels) for requirement in self.requirements)


class LabelSelectorRequirement(msgspec.Struct, frozen=True, gc=False):
    """An unvalidated entry of `matchExpressions`."""

    key: str
    operator: str
    values: tuple[str, ...] = ()


class LabelSelector(msgspec.Struct, frozen=True, weakref=True):
    """An unvalidated metav1.LabelSelector. `match_labels` is sorted by key."""

    match_labels: tuple[tuple[str, str], ...] = ()
    match_expressions: tuple[LabelSelectorRequirement, ...] = ()

    def __str__(self) -> str:
        """Format on one line, preserving the order of expressions and values."""
        labels = [f"{key}={value}" for key, value in self.match_labels]
        expressions = [f"{entry.key} {entry.operator} ({','.join(entry.values)})" for entry in self.match_expressions]
        return ",".join(labels + expressions)


def to_go_string(selector: LabelSelector | None) -> str:
    """Format an optional selector like Go's generated `String` method, which upstream uses in metric names."""
    if selector is None:
        return "nil"
    labels = "".join(f"{key}: {value}," for key, value in selector.match_labels)
    expressions = "".join(
        f"LabelSelectorRequirement{{Key:{entry.key},Operator:{entry.operator},Values:[{' '.join(entry.values)}],}},"
        for entry in selector.match_expressions
    )
    return (
        f"&LabelSelector{{MatchLabels:map[string]string{{{labels}}},"
        f"MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    )


# Every sync needs the same selectors. Weak references keep them cached only while they are in use.
_parsed: Final[WeakValueDictionary[str, Selector]] = WeakValueDictionary()
_converted: Final[WeakKeyDictionary[LabelSelector, Selector]] = WeakKeyDictionary()


def parse(text: str) -> Selector:
    """Parse a selector string, like Go's `labels.Parse`. Raises `SelectorError` if it is invalid."""
    cached = _parsed.get(text)
    if cached is None:
        # Commas separate both requirements and values, so this rejects a huge selector without parsing it.
        _check_size(0, text.count(",") - SELECTOR_REQUIREMENTS_MAX)
        requirements = _Parser(text).parse_requirements()
        _check_size(len(requirements), sum(len(requirement.values) for requirement in requirements))
        cached = _parsed[text] = _build_selector(requirements)
    return cached


def from_object(selector: LabelSelector) -> Selector:
    """Convert a LabelSelector, like Go's `LabelSelectorAsSelector`. Raises `SelectorError` if it is invalid."""
    cached = _converted.get(selector)
    if cached is None:
        cached = _converted[selector] = _from_object(selector)
    return cached


def _check_size(requirement_count: int, value_count: int) -> None:
    if requirement_count > SELECTOR_REQUIREMENTS_MAX or value_count > SELECTOR_VALUES_MAX:
        raise SelectorError(
            f"the selector exceeds the limit of {SELECTOR_REQUIREMENTS_MAX} requirements "
            f"or {SELECTOR_VALUES_MAX} values; select by fewer labels"
        )


def _from_object(selector: LabelSelector) -> Selector:
    labels = selector.match_labels
    expressions = selector.match_expressions
    _check_size(len(labels) + len(expressions), len(labels) + sum(len(entry.values) for entry in expressions))
    requirements = [_build_requirement(key, "=", (value,)) for key, value in labels]
    for entry in expressions:
        operator = OPERATORS_OF_OBJECTS.get(entry.operator)
        if operator is None:
            raise SelectorError(f"{entry.operator!r} is not a valid label selector operator")
        requirements.append(_build_requirement(entry.key, operator, entry.values))
    return _build_selector(requirements)


def _build_selector(requirements: list[Requirement]) -> Selector:
    requirements.sort(key=lambda requirement: requirement.key)
    return Selector(tuple(requirements), ",".join(map(str, requirements)))


def _build_requirement(key: str, operator: Operator, values: tuple[str, ...]) -> Requirement:
    problems = [] if _is_key(key) else [_describe_invalid_key(key)]
    if operator in ("exists", "!") and values:
        problems.append(f"exists and ! take no values, found {', '.join(map(repr, values))}")
    elif operator in ("in", "notin") and not values:
        problems.append("in and notin need values")
    for index, value in enumerate(values):
        if operator in (">", "<") and _parse_int64(value) is None:
            problems.append(f"> and < need an integer, found {value!r}")
        if _VALUE.fullmatch(value) is None:
            problems.append(f"values[{index}] of label {key!r}: {value!r} is not a label value")
    if problems:
        raise SelectorError("; ".join(problems[:_PROBLEMS_MAX]))
    return Requirement(key, operator, tuple(sorted(values)))


def _is_key(key: str) -> bool:
    matched = _KEY.fullmatch(key)
    return matched is not None and len(matched[1] or "") <= _PREFIX_MAX


def _describe_invalid_key(key: str) -> str:
    return f"{key!r} is not a label key"


def _parse_int64(text: str) -> int | None:
    """Parse like Go's `strconv.ParseInt`, returning None on failure."""
    if _INTEGER.fullmatch(text) is None:
        return None
    number = int(text)
    return number if number in _INT64 else None


class _Parser:
    """A recursive descent parser for one selector.

    Like upstream's errors, these errors omit the full selector. Including it would cause extra status writes.
    """

    def __init__(self, text: str) -> None:
        self._tokens: list[str] = _TOKEN.findall(text.rstrip(" \t\r\n"))
        self._tokens.reverse()

    def parse_requirements(self) -> list[Requirement]:
        found: list[Requirement] = []
        if not self._tokens:
            return found
        expected = "a label key or '!'"
        while True:
            if self._next[:1] in _SPECIAL and self._next != "!":
                raise self._build_syntax_error(expected)
            found.append(self._parse_requirement())
            if not self._tokens:
                return found
            self._expect(",", "',' or the end")
            expected = "a label key or '!' after ','"

    def _parse_requirement(self) -> Requirement:
        negated = self._accept("!")
        key = self._parse_word("a key or value")
        if not _is_key(key):
            raise SelectorError(_describe_invalid_key(key))
        if negated:
            return Requirement(key, "!")
        operator = self._next
        match operator:
            case "" | ",":
                return Requirement(key, "exists")
            case "=" | "==" | "!=" | ">" | "<":
                self._tokens.pop()
                value = "" if self._next in ("", ",") else self._parse_word("a key or value")
                return _build_requirement(key, "=" if operator == "==" else operator, (value,))
            case "in" | "notin":
                self._tokens.pop()
                return _build_requirement(key, operator, tuple(sorted(self._parse_values())))
            case _:
                raise self._build_syntax_error("one of = == != in notin > <")

    def _parse_values(self) -> set[str]:
        """Parse a value list. Go removes duplicates here, but not in `matchExpressions`."""
        self._expect("(", "'('")
        values = set[str]()
        expected = "a label value, ',' or ')'"
        while True:
            values.add("" if self._next in (",", ")") else self._parse_word(expected))
            if self._accept(")"):
                return values
            self._expect(",", "',' or ')'")
            expected = "a label value or ','"

    @property
    def _next(self) -> str:
        """The next token, or an empty string at the end."""
        return self._tokens[-1] if self._tokens else ""

    def _parse_word(self, expected: str) -> str:
        if self._next[:1] in _SPECIAL:
            raise self._build_syntax_error(expected)
        return self._tokens.pop()

    def _accept(self, token: str) -> bool:
        if self._next == token:
            self._tokens.pop()
            return True
        return False

    def _expect(self, token: str, expected: str) -> None:
        if not self._accept(token):
            raise self._build_syntax_error(expected)

    def _build_syntax_error(self, expected: str) -> SelectorError:
        found = repr(self._next) if self._next else "the end"
        return SelectorError(f"found {found}, expected {expected}")
