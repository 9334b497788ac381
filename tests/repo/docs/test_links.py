"""Links in Markdown files outside the site resolve. `make docs` checks the links within the site."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
DOCUMENTS = sorted([*ROOT.glob("*.md"), *ROOT.glob("charts/*/*.md"), *ROOT.glob("tests/**/README.md")])


def list_anchors(document: Path) -> set[str]:
    """Return the anchors that GitHub generates for the headings."""
    titles = re.findall(r"^#+ (.*)$", document.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles}


def find_broken_links(document: Path) -> list[str]:
    """Return the relative links whose file or heading does not exist."""
    broken = []
    for link in re.findall(r"\]\(([^):\s]+)\)", document.read_text()):
        path, _, anchor = link.partition("#")
        target = document.parent / path if path else document
        if not target.exists() or (anchor and anchor not in list_anchors(target)):
            broken.append(link)
    return broken


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))
def test_links_resolve(document: Path) -> None:
    assert find_broken_links(document) == []


def test_missing_files_and_headings_are_reported(tmp_path: Path) -> None:
    document = tmp_path / "one.md"
    (tmp_path / "two.md").write_text("# Two, and more\n")
    document.write_text("[a](two.md#two-and-more) [b](three.md) [c](two.md#no) [d](#no) [e](https://example.org/x)\n")
    assert find_broken_links(document) == ["three.md", "two.md#no", "#no"]
