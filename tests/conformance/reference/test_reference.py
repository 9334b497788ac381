"""Differential tests against upstream's HPA controller and API validation."""

from __future__ import annotations

import itertools
import shutil
import subprocess
from typing import TYPE_CHECKING, Any

import pytest

from tests.conformance.reference.manifests import generate_manifest, load_manifests
from tests.conformance.reference.program import (
    PROGRAM,
    diff_admission,
    load_lines,
    load_recordings,
    pinned_version,
    run_admission,
    run_controller,
)
from tests.conformance.reference.worlds import generate_world, without_outcome
from tests.support.cluster.programs import pinned_tools
from tests.support.recordings.compare import check_file
from tests.support.recordings.lines import find

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

    from tests.conformance.reference.draws import Json

pytestmark = pytest.mark.needs_go

WORLDS = 1500
MANIFESTS = 4000
SEED = 1


def load_ticks(recordings: Path) -> Iterator[list[Json]]:
    for path in find([recordings]):
        yield load_lines(path)[1:]


def reasons(ticks: Iterable[Json]) -> set[str]:
    """Collect all condition and event reasons."""
    found: set[str] = set()
    for outcome in (tick["outcome"] for tick in ticks):
        found |= {
            f"{item['type']} {item['status']} {item['reason']}" for item in outcome["status"].get("conditions") or ()
        }
        found |= {reason for _, reason in outcome["events"]}
    return found


@pytest.fixture(scope="module")
def drawn(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Run upstream's controller on random inputs."""
    known = load_recordings()
    return run_controller(
        (generate_world(known, SEED, number) for number in range(WORLDS)), tmp_path_factory.mktemp("drawn")
    )


def test_reference_reproduces_recordings(tmp_path: Path) -> None:
    known = [lines for lines in load_recordings() if lines[0].get("kubernetes") == pinned_version()]
    assert len(known) == 200
    recordings = run_controller(([without_outcome(line) for line in lines] for lines in known), tmp_path)
    for lines in known:
        path = recordings / f"{lines[0]['name']}.jsonl"
        assert load_lines(path) == lines, path.name


def test_decisions_match_upstream(drawn: Path) -> None:
    for path in find([drawn]):
        result = check_file(path)
        assert not result.differing, "\n".join([str(path), *result.lines])
        assert result.compared > 0, path


def test_generated_inputs_cover_all_recorded_reasons(drawn: Path) -> None:
    everything = reasons(tick for lines in load_recordings() for tick in lines[1:])
    assert len(everything) > 30
    assert everything <= reasons(tick for ticks in load_ticks(drawn) for tick in ticks)


def test_generated_inputs_include_long_closed_loop_runs(drawn: Path) -> None:
    long = [ticks for ticks in load_ticks(drawn) if len(ticks) >= 15 and ticks[-1]["t"] > 600]
    assert len(long) > WORLDS // 4
    followed = [
        following["scale"].get("spec") == left
        for ticks in long
        for tick, following in itertools.pairwise(ticks)
        if (left := tick["outcome"]["scaledTo"]) is not None
    ]
    assert sum(followed) > len(followed) // 4 > WORLDS // 4


def test_admission_matches_upstream(tmp_path: Path) -> None:
    known = load_manifests()
    generated = [generate_manifest(known, SEED, number) for number in range(MANIFESTS)]
    outcomes = dict.fromkeys(("refused", "errors", "stored"), 0)
    for item, upstream in zip(generated, run_admission(generated, tmp_path), strict=True):
        assert diff_admission(item, upstream) is None, item
        for outcome in upstream:
            outcomes[outcome] += 1
    assert min(outcomes.values()) > MANIFESTS // 20, outcomes


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("maxReplicas", 0),
        ("maxReplicas", "many"),
        ("maxReplicas", 7),
        ("metrics", None),
        ("behavior", {}),
    ],
)
def test_diff_admission_detects_changed_spec(field: str, value: object, tmp_path: Path) -> None:
    right = load_manifests()[0]
    (upstream,) = run_admission([right], tmp_path)
    assert diff_admission(right, upstream) is None
    assert diff_admission(right | {"spec": right["spec"] | {field: value}}, upstream)


def test_diff_admission_detects_changed_result(tmp_path: Path) -> None:
    labelled: Json = {"metadata": {"name": "web", "labels": {"empty": ""}}}
    right = load_manifests()[0] | labelled
    (upstream,) = run_admission([right], tmp_path)
    assert diff_admission(right, upstream) is None
    stored: dict[str, Any] = upstream["stored"]
    number = stored["spec"]["maxReplicas"]
    for other in (
        stored | {"metadata": {"name": "web"}},
        stored | {"spec": stored["spec"] | {"maxReplicas": float(number)}},
        stored | {"status": {"desiredReplicas": 1, "currentMetrics": None}},
    ):
        assert diff_admission(right, {"stored": other})
    assert diff_admission(right, {"refused": "no"})
    assert diff_admission(right, {"errors": [["spec.maxReplicas", "FieldValueInvalid"]]})


@pytest.mark.skipif(shutil.which("gofmt") is None, reason="gofmt comes with Go, which is not in PATH")
def test_go_sources_are_formatted() -> None:
    command = ["gofmt", "-l", str(pinned_tools()[PROGRAM].directory)]
    process = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)  # noqa: S603
    assert (process.returncode, process.stdout, process.stderr) == (0, "", "")
