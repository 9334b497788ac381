"""Report statements that do several things at once. Usage: `python -m tests.repo.plain_code DIRECTORY...`."""

import ast
import sys
from collections.abc import Sequence
from pathlib import Path

_LOOPS_MAX = 2


class _Checker(ast.NodeVisitor):
    """Collects the line of each violation, with advice."""

    def __init__(self) -> None:
        self.violations: list[tuple[int, str]] = []

    def visit(self, node: ast.AST) -> None:
        if isinstance(node, ast.stmt | ast.expr) and (advice := _advise(node)):
            self.violations.append((node.lineno, advice))
        self.generic_visit(node)


def _advise(node: ast.AST) -> str | None:
    if isinstance(node, ast.Assign) and _assigns_several_values(node):
        return "assign one value per statement"
    if isinstance(node, ast.IfExp) and any(isinstance(child, ast.IfExp) for child in ast.iter_child_nodes(node)):
        return "replace the nested conditional expression with if statements"
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Mult) and any(map(_is_boolean, (node.left, node.right))):
        return "replace the multiplication by a boolean with a condition"
    if isinstance(node, ast.Attribute | ast.Subscript) and _has_assignment(node):
        return "move the assignment to its own statement"
    if len(getattr(node, "generators", ())) > _LOOPS_MAX:
        return "replace the comprehension with for statements"
    return None


def _assigns_several_values(node: ast.Assign) -> bool:
    """Return whether the statement is `a, b = x, y`, other than a swap."""
    target = node.targets[0]
    if not isinstance(target, ast.Tuple) or not isinstance(node.value, ast.Tuple):
        return False
    return {ast.unparse(item) for item in target.elts} != {ast.unparse(item) for item in node.value.elts}


def _is_boolean(node: ast.expr) -> bool:
    match node:
        case ast.Compare() | ast.UnaryOp(op=ast.Not()) | ast.Call(func=ast.Name(id="bool")):
            return True
        case _:
            return False


def _has_assignment(node: ast.AST) -> bool:
    return any(isinstance(child, ast.NamedExpr) for child in ast.iter_child_nodes(node))


def find_violations(source: str) -> list[tuple[int, str]]:
    """Return the line number and the advice for each violation in a module."""
    checker = _Checker()
    checker.visit(ast.parse(source))
    return checker.violations


def main(directories: Sequence[str]) -> int:
    """Print the violations in the directories, and return 1 if there are any."""
    status = 0
    for directory in directories:
        for path in sorted(Path(directory).rglob("*.py")):
            for line, advice in find_violations(path.read_text()):
                sys.stdout.write(f"{path}:{line}: {advice}\n")
                status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
