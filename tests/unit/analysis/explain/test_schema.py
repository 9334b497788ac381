"""The published JSON schema of `/explain`."""

from pathlib import Path

from controller.analysis.explain.response import schema

PUBLISHED = Path(__file__).parents[4] / "docs/reference/explain-schema.json"


def test_published_schema_is_current() -> None:
    assert PUBLISHED.read_bytes() == schema(), (
        "run: python -m controller.analysis.explain > docs/reference/explain-schema.json"
    )
