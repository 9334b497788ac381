"""Render self-contained HTML reports."""

from collections.abc import Mapping, Sequence
from importlib import resources

import jinja2
import msgspec

from controller.tools.charts.figures import Figure


class Table(msgspec.Struct, frozen=True):
    """A table of plain text."""

    headers: Sequence[str]
    rows: Sequence[Sequence[str]]


class Section(msgspec.Struct, frozen=True):
    """A part of a report. `definitions` explains the terms in the table."""

    title: str
    paragraphs: Sequence[str] = ()
    figure: Figure | None = None
    table: Table | None = None
    definitions: Mapping[str, str] = {}


def render_report(title: str, sections: Sequence[Section], notes: Sequence[str] = ()) -> str:
    """Render a document that loads nothing from the network. `notes` are warnings. All text is escaped."""
    template = build_environment("controller.tools.charts").get_template("report.html")
    return template.render(title=title, sections=sections, notes=notes, read_asset=read_asset)


def build_environment(package: str) -> jinja2.Environment:
    """Build an auto-escaping environment for a package's `templates` directory."""
    environment = jinja2.Environment(
        loader=jinja2.PackageLoader(package),
        autoescape=True,
        auto_reload=False,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.policies["json.dumps_kwargs"] = {"separators": (",", ":")}
    return environment


def read_asset(name: str, package: str = "controller.tools.charts") -> str:
    """Read a file from a package's `static` directory, or `plotly.min.js` from the installed Plotly."""
    directory = resources.files(package) / "static"
    if name == "plotly.min.js":
        directory = resources.files("plotly") / "package_data"
    return (directory / name).read_text(encoding="utf-8")
