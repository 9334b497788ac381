"""Properties of the headline and the report, over the syncs of the recordings and the cases."""

import re
import textwrap
from collections import Counter
from pathlib import Path

import pytest

from controller.algorithm.record import SyncInputs
from controller.algorithm.result import Written
from controller.tools.explain.report import explain_sync
from tests.support import builders as b
from tests.support.recordings.format import Recording
from tests.support.recordings.replay import replay

DATA = Path(__file__).parents[3] / "data"
GROUPS = 8


@pytest.mark.parametrize("group", range(GROUPS))
def test_headline_is_short_true_and_not_repeated(group: int) -> None:
    paths = [*sorted(DATA.glob("recordings*/*.jsonl.gz")), *sorted(DATA.glob("cases/*/recording.jsonl"))]
    shapes: set[object] = set()
    for path in paths[group::GROUPS]:
        for frame in replay(Recording(path)):
            decision = frame.decision
            # Most syncs repeat the previous one, and an explanation costs far more than a replay.
            key = frame.inputs.autoscaler.key
            shape = key, decision.path, decision.replicas, decision.desired, decision.error, type(frame.write)
            if shape in shapes:
                continue
            shapes.add(shape)
            explained = explain_sync(frame.inputs, frame.write, search=False)
            headline = explained.summary
            assert len(textwrap.wrap(headline, 80)) <= 2, headline
            if scaled := re.match(r"Scaled from (\d+) to (\d+) ", headline):
                assert isinstance(frame.write, Written), headline
                assert (decision.replicas, decision.desired) == tuple(map(int, scaled.groups())), headline
            else:
                assert not (decision.rescales and isinstance(frame.write, Written)), headline
            if kept := re.match(r"Kept (\d+) ", headline):
                assert int(kept[1]) == decision.replicas, headline
            if bound := re.search(r"needs (\d+), but (max|min)Replicas is (\d+)", headline):
                assert (int(bound[1]) - int(bound[3])) * (1 if bound[2] == "max" else -1) >= 0, headline
            if not decision.rescales:
                assert not re.search(r"\bscaled? (up|down|to)\b(?! zero)", headline.partition(":")[0]), headline
            sentences = [headline, *(cause.text for cause in explained.causes), *explained.notes, *explained.extensions]
            assert max(Counter(sentences).values()) == 1, sentences
    assert len(shapes) > 100


def test_scale_up_from_an_earlier_peak_names_the_peak_and_the_rate_limit() -> None:
    observed = b.observation(b.scale(2), b.usage(500, 500))
    inputs = SyncInputs(b.hpa(b.cpu(50)), observed, b.history((6, -60)), b.now())
    summary = explain_sync(inputs, Written(), search=False).summary
    assert summary.endswith("it needed 6 within the last 5 min, and the rate limit allows 4.")
