"""Parse the subset of Go's text/template that rules use, with `<<` and `>>` as delimiters.

The subset has fields, variables, strings, integers, pipelines, `FUNCTIONS`, `if`, `else`, `range` and `with`. Other
syntax is rejected when the rules are loaded.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from controller.metrics.prometheus.template_functions import FUNCTION_NAMES, FUNCTIONS, Value, check_call
from controller.metrics.prometheus.template_lexer import Action, TemplateError, Token, split_actions, tokenize


class Call(msgspec.Struct, frozen=True):
    """A function call."""

    function: str
    arguments: tuple[Any, ...]


class Literal(msgspec.Struct, frozen=True):
    """A string, integer or boolean constant."""

    value: Value


class Path(msgspec.Struct, frozen=True):
    """A field access on a variable, or on dot if `variable` is empty."""

    variable: str
    fields: tuple[str, ...]


class Pipeline(msgspec.Struct, frozen=True):
    """Commands joined by `|`. The result is assigned to the `declared` variables."""

    commands: tuple[Any, ...]
    declared: tuple[str, ...] = ()


class Block(msgspec.Struct):
    """An `if`, `range` or `with` block. An `else if` is a nested block in `else_body`."""

    keyword: str
    pipeline: Pipeline
    body: list[Any]
    else_body: list[Any]


class _Scope(msgspec.Struct, frozen=True):
    """The variables in scope. `root` lists the variables that refer to the root data, with "" for dot."""

    variables: frozenset[str] = frozenset({"$"})
    root: frozenset[str] = frozenset({"$", ""})

    def bind(self, names: tuple[str, ...], *, root: bool) -> "_Scope":
        """Return a scope in which `names` are newly bound."""
        others = self.root - {*names}
        return _Scope(self.variables | {*names} - {""}, others | {*names} if root else others)


class _OpenBlock(msgspec.Struct, frozen=True):
    """A block whose `end` has not been parsed yet, with its parent node list and scopes."""

    block: Block
    parent: list[Any]
    line: int
    outer_scope: _Scope
    inner_scope: _Scope


def parse_template(text: str, fields: Sequence[str]) -> list[Any]:
    """Parse a template into strings, pipelines and blocks. `fields` are the field names of the root data.

    Raises:
        TemplateError: The syntax is invalid or unsupported.
    """
    return _Parser(frozenset(fields)).parse(text)


class _Parser:
    def __init__(self, fields: frozenset[str]) -> None:
        self._fields = fields
        self._line = 0
        self._open: list[_OpenBlock] = []
        self._scope = _Scope()

    def parse(self, text: str) -> list[Any]:
        root: list[Any] = []
        current = root
        for part in split_actions(text):
            if isinstance(part, str):
                current.append(part)
                continue
            self._line = part.line
            current = self._action(part, current)
        if self._open:
            raise TemplateError(f"{self._open[-1].block.keyword} has no end", self._open[-1].line)
        return root

    def _error(self, message: str) -> TemplateError:
        return TemplateError(message, self._line)

    def _action(self, action: Action, current: list[Any]) -> list[Any]:
        """Add an action to the tree, and return the list that receives the following nodes."""
        match action.keyword:
            case "if" | "range" | "with":
                block = self._begin(action, current, self._scope)
                current.append(block)
                return block.body
            case "else":
                return self._else(action, current)
            case "end":
                if not self._open or action.text:
                    raise self._error("end without if, range or with")
                ended = self._open.pop()
                self._scope = ended.outer_scope
                return ended.parent
            case "":
                current.append(self._pipeline(action))
                return current
            case keyword:
                raise self._error(f"{keyword} is not supported")

    def _begin(self, action: Action, parent: list[Any], outer_scope: _Scope) -> Block:
        block = Block(action.keyword, self._pipeline(action), [], [])
        if action.keyword != "if":
            is_root = action.keyword == "with" and self._is_root(block.pipeline)
            self._scope = self._scope.bind(("",), root=is_root)
        self._open.append(_OpenBlock(block, parent, action.line, outer_scope, self._scope))
        return block

    def _else(self, action: Action, current: list[Any]) -> list[Any]:
        if not self._open or current is self._open[-1].block.else_body:
            raise self._error("else without if, range or with")
        opened = self._open[-1]
        self._scope = opened.inner_scope.bind(("",), root="" in opened.outer_scope.root)
        if not action.text:
            return opened.block.else_body
        inner = action.inner()
        if inner.keyword != "if" or opened.block.keyword != "if":
            raise self._error(f"'else {action.text}' is not supported")
        # One `end` closes the whole chain, so the inner block replaces the outer block on the stack.
        self._open.pop()
        block = self._begin(inner, opened.parent, opened.outer_scope)
        opened.block.else_body.append(block)
        return block.body

    def _pipeline(self, action: Action) -> Pipeline:
        tokens = tokenize(action)
        declared = self._parse_declaration(tokens, action)
        pipeline = self._commands(tokens)
        if tokens:
            raise self._error(f"{tokens[0].text!r} is not expected in {action.text!r}")
        is_root = self._is_root(pipeline)
        if is_root and (action.keyword == "range" or not (declared or action.keyword)):
            raise self._root_value_error()
        self._scope = self._scope.bind(declared, root=is_root)
        return Pipeline(pipeline.commands, declared)

    def _is_root(self, node: Any) -> bool:
        """Return whether the node is the root data, which can be assigned but not printed or passed to a function."""
        match node:
            case Path(variable=variable, fields=()):
                return variable in self._scope.root
            case Pipeline(commands=(only,)):
                return self._is_root(only)
            case _:
                return False

    def _root_value_error(self) -> TemplateError:
        return self._error(f"the root data cannot be used as a value without a field; {self._describe_fields()}")

    def _parse_declaration(self, tokens: list[Token], action: Action) -> tuple[str, ...]:
        """Consume a leading `$x :=` or `$k, $v :=`, and return the variable names."""
        kinds = [token.text if token.kind == "mark" else token.kind for token in tokens[:4]]
        if kinds[:2] == ["variable", "="] or kinds == ["variable", ",", "variable", "="]:
            raise self._error(f"{action.text!r}: = is not supported, use := instead")
        if kinds[:2] == ["variable", ":="]:
            count = 1
        elif kinds == ["variable", ",", "variable", ":="]:
            count = 3
        else:
            return ()
        if count > 1 and action.keyword != "range":
            raise self._error(f"{action.text!r}: only range sets two variables")
        declared = tuple(token.text for token in tokens[:count:2])
        if any("." in name for name in declared):
            raise self._error(f"{action.text!r} is invalid syntax")
        del tokens[: count + 1]
        return declared

    def _commands(self, tokens: list[Token]) -> Pipeline:
        """Consume commands up to the end of the action or a closing parenthesis."""
        commands = [self._command(tokens, piped=0)]
        while tokens and tokens[0].is_mark("|"):
            if self._is_root(commands[0]):
                raise self._root_value_error()
            tokens.pop(0)
            commands.append(self._command(tokens, piped=1))
        if any(not isinstance(command, Call) for command in commands[1:]):
            raise self._error("the command after | must be a function")
        return Pipeline(tuple(commands))

    def _command(self, tokens: list[Token], piped: int) -> Any:
        if not tokens:
            raise self._error("a value is missing")
        if tokens[0].kind != "word" or tokens[0].text in ("true", "false"):
            return self._operand(tokens)
        function = tokens.pop(0).text
        if function not in FUNCTIONS:
            raise self._error(f"the function {function} is not supported; expected one of {FUNCTION_NAMES}")
        arguments = []
        while tokens and not tokens[0].is_mark("|") and not tokens[0].is_mark(")"):
            arguments.append(self._operand(tokens))
            if self._is_root(arguments[-1]):
                raise self._root_value_error()
        try:
            check_call(
                function, [argument.value if isinstance(argument, Literal) else None for argument in arguments], piped
            )
        except (TypeError, ValueError) as error:
            raise self._error(f"{function}: {error}") from error
        return Call(function, tuple(arguments))

    def _operand(self, tokens: list[Token]) -> Any:
        token = tokens.pop(0)
        match token.kind:
            case "string" | "integer":
                return Literal(token.value(self._line))
            case "word" if token.text in ("true", "false"):
                return Literal(token.text == "true")
            case "dot":
                return Path("", ())
            case "chain":
                return self._path("", token.text)
            case "variable":
                variable, dot, chain = token.text.partition(".")
                if variable not in self._scope.variables:
                    raise self._error(f"the variable {variable} is not set")
                return self._path(variable, dot + chain)
            case "mark" if token.text == "(":
                pipeline = self._commands(tokens)
                if not tokens or not tokens.pop(0).is_mark(")"):
                    raise self._error("unclosed parenthesis")
                return pipeline
            case _:
                raise self._error(f"{token.text!r} is not expected here")

    def _path(self, variable: str, chain: str) -> Path:
        names = tuple(chain.split(".")[1:])
        if names and variable in self._scope.root and names[0] not in self._fields:
            raise self._error(f".{names[0]} is unknown; {self._describe_fields()}")
        return Path(variable, names)

    def _describe_fields(self) -> str:
        return f"expected one of {', '.join(f'.{name}' for name in sorted(self._fields))}"
