"""Generate the chart's values reference from the comments in values.yaml. Used by `make generate`.

`## Title` starts a section, and `# -- Description` documents the next key.
"""

import json
import re

from tests.support.chart import CHART, VALUES, flatten


def render_reference() -> str:
    """Return the reference as Markdown, with one table per section."""
    defaults = dict(flatten(VALUES))
    markdown = ""
    description = ""
    parents: list[str] = []
    for line in (CHART / "values.yaml").read_text().splitlines():
        marker, _, content = line.strip().partition(" ")
        if marker == "##":
            markdown += f"\n## {content}\n\n| Value | Default | Description |\n| --- | --- | --- |\n"
        elif marker == "#" and (description or content.startswith("-- ")):
            description += f"{content.removeprefix('-- ')} "
        elif key := re.match(r"( *)(\w+):", line):
            parents[len(key[1]) // 2 :] = [key[2]]
            if description:
                path = ".".join(parents)
                markdown += f"| `{path}` | `{json.dumps(defaults[path])}` | {description}|\n"
            description = ""
    return markdown
