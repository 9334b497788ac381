"""The check for statements that do several things at once."""

from pathlib import Path

import pytest

from tests.repo.plain_code import find_violations, main


@pytest.mark.parametrize(
    "source",
    [
        "a, b = 1, 2",
        "a = 1 if b else 2 if c else 3",
        "a = [1] * (b > 2)",
        "a = bool(b) * 'x'",
        "a = (not b) * 2",
        "(a := f()).g()",
        "a[b := 1]",
        "{a for b in c for d in b for a in d}",
    ],
)
def test_dense_statement_fails_the_check(source: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "module.py").write_text(f"def f():\n    {source}\n")
    assert main([str(tmp_path)]) == 1
    assert "module.py:2: " in capsys.readouterr().out


@pytest.mark.parametrize(
    "source", ["a, b = b, a", "a, b = f()", "a = 1 if b else 2", "if a := f(): pass", "[a for b in c for a in b]"]
)
def test_plain_statement_passes(source: str) -> None:
    assert find_violations(source) == []
