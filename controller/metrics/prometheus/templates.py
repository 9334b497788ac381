"""Render the Go templates of prometheus-adapter rules."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from controller.metrics.prometheus.template_functions import FUNCTIONS, SHORT_CIRCUITS_ON, Value, format_value
from controller.metrics.prometheus.template_lexer import TemplateError
from controller.metrics.prometheus.template_parser import Block, Call, Literal, Path, Pipeline, parse_template

_TOO_DEEP: Final = "blocks or parentheses are nested too deeply"


class Template:
    """A parsed template."""

    def __init__(self, text: str, fields: Sequence[str]) -> None:
        """Parse `text`. Raise TemplateError if it is invalid or uses a root field that is not in `fields`."""
        self.text = text
        try:
            self._nodes = parse_template(text, fields)
        except RecursionError as error:
            raise TemplateError(_TOO_DEEP) from error

    def render(self, values: Mapping[str, Value]) -> str:
        """Render the template with these root fields. Raise TemplateError if evaluation fails."""
        parts: list[str] = []
        try:
            _run(self._nodes, values, {"$": values}, parts)
        except RecursionError as error:
            raise TemplateError(_TOO_DEEP) from error
        return "".join(parts)


def _run(nodes: list[Any], dot: Value, variables: dict[str, Value], parts: list[str]) -> None:
    for node in nodes:
        match node:
            case str():
                parts.append(node)
            case Pipeline():
                value = _evaluate(node, dot, variables)
                if node.declared:
                    variables[node.declared[0]] = value
                else:
                    parts.append(format_value(value))
            case Block():
                _run_block(node, dot, dict(variables), parts)
            case _:
                raise AssertionError(node)


def _run_block(block: Block, dot: Value, variables: dict[str, Value], parts: list[str]) -> None:
    value, declared = _evaluate(block.pipeline, dot, variables), block.pipeline.declared
    if block.keyword != "range":
        if declared:
            variables[declared[0]] = value
        inside = value if block.keyword == "with" else dot
        _run(block.body if value else block.else_body, inside if value else dot, variables, parts)
        return
    if not isinstance(value, Mapping | list | tuple | None):
        raise TemplateError(f"range cannot iterate over {format_value(value)!r}")
    entries = sorted(value.items()) if isinstance(value, Mapping) else list(enumerate(value or ()))
    for key, item in entries:
        # One variable gets the item, two get key and item.
        variables.update(zip(declared, (item,) if len(declared) == 1 else (key, item), strict=False))
        _run(block.body, item, dict(variables), parts)
    if not entries:
        _run(block.else_body, dot, variables, parts)


def _evaluate(node: Any, dot: Value, variables: Mapping[str, Value]) -> Value:
    match node:
        case Literal():
            return node.value
        case Path():
            value = variables[node.variable] if node.variable else dot
            for name in node.fields:
                if value is not None and not isinstance(value, Mapping):
                    raise TemplateError(f"{format_value(value)!r} has no field .{name}; use $ to access root fields")
                value = None if value is None else value.get(name)
            return value
        case Call():
            return _call(node, dot, variables, ())
        case Pipeline():
            value = _evaluate(node.commands[0], dot, variables)
            for command in node.commands[1:]:
                value = _call(command, dot, variables, (value,))
            return value
        case _:
            raise AssertionError(node)


def _call(call: Call, dot: Value, variables: Mapping[str, Value], piped: tuple[Value, ...]) -> Value:
    arguments: list[Value] = []
    for argument in call.arguments:
        arguments.append(_evaluate(argument, dot, variables))
        if call.function in SHORT_CIRCUITS_ON and bool(arguments[-1]) is SHORT_CIRCUITS_ON[call.function]:
            return arguments[-1]
    try:
        return FUNCTIONS[call.function](*arguments, *piped)
    except (TypeError, IndexError, ValueError) as error:
        raise TemplateError(f"{call.function}: {error}") from error
