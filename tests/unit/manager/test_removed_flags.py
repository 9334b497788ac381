"""A removed flag says what to use instead, and the chart rejects it before a pod fails to start."""

from pathlib import Path

import pytest
import yaml

from controller.manager.options import REMOVED_FLAGS
from tests.support.options import parse_options

TEMPLATE = Path(__file__).parents[3] / "charts/hpa-controller/templates/_removed.tpl"


@pytest.mark.parametrize("value", ["", "=1"])
@pytest.mark.parametrize("flag", REMOVED_FLAGS)
def test_removed_flag_prints_its_advice(flag: str, value: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        parse_options(flag + value)
    assert capsys.readouterr().err.splitlines()[-1].endswith(f"{flag}: {REMOVED_FLAGS[flag]}")


def test_removed_source_names_its_replacement(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        parse_options("--metrics-source=external=http-json")
    assert "use a plug-in" in capsys.readouterr().err.splitlines()[-1]


def test_chart_rejects_every_removed_flag() -> None:
    (line,) = (line for line in TEMPLATE.read_text().splitlines() if line.startswith("flags: ["))
    assert set(yaml.safe_load(line)["flags"]) >= set(REMOVED_FLAGS)
