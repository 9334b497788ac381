"""Properties of the headline and the report, over the syncs of the recordings and the cases."""

import math
import re
import textwrap
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from controller.algorithm.decision import conclude
from controller.algorithm.record import SyncInputs
from controller.algorithm.result import Written
from controller.api.observed import Reading
from controller.api.spec import MetricSpec
from kubectl_hpa.diagnosis.estimate import attempt_sync, describe_foreign
from kubectl_hpa.explain.sync import explain_sync
from kubectl_hpa.explain.sync_report import Depth, report_status
from tests.support import builders as b
from tests.support.paths import DATA
from tests.support.recordings.format import Recording
from tests.support.recordings.replay import replay

GROUPS = 8


@pytest.mark.no_cover  # It replays every recording.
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
            is_plain = not any(metric.binds and (metric.counted or metric.kept) for metric in explained.metrics)
            assert len(textwrap.wrap(headline, 80)) <= (3 if is_plain else 4), headline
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


SENTENCE = re.compile(
    r"(?:Kept|Scaled from) (?P<replicas>\d+)(?: to (?P<new>\d+))? .*? is "
    r"(?P<value>[\d.]+)\D*\(target (?P<target>[\d.]+)%?\)"
    r"(?:, or (?P<adjusted>[\d.]+)%? with .*? counted as [\d.]+%?)?"
    r"(?:,? on (?:only (?P<pods>\d+) (?:ready )?pods?|(?P<extra>\d+) more pods? than replicas))?"
    r"(?:, which (?P<kept>is within tolerance|blocks the scale-\w+)(?: for status.replicas (?P<status>\d+))?"
    r"|(?:,? and needs|, so the recommendation is) (?P<needed>\d+))(?:, but .* (?P<limit>\d+))?\."
)


def check_arithmetic(sentence: str) -> None:
    """Compute the count as a reader would, from the sentence alone."""
    found = SENTENCE.fullmatch(sentence)
    assert found, sentence
    replicas = int(found["replicas"])
    pods = int(found["pods"] or replicas + int(found["extra"] or 0))
    ratio = float(found["adjusted"] or found["value"]) / float(found["target"])
    needed = int(found["needed"] or found["status"] or replicas)
    if found["needed"]:  # A value has three decimals.
        assert math.ceil((ratio - 1e-4) * pods) <= needed <= math.ceil((ratio + 1e-9) * pods), sentence
    elif found["kept"] == "is within tolerance":
        assert abs(ratio - 1) <= 0.1001, sentence
    elif found["kept"] == "blocks the scale-up":
        assert ratio < 1 or ratio * pods < replicas, sentence
    else:
        assert ratio > 1 or ratio * pods > replicas, sentence
    assert int(found["limit"] or needed) == int(found["new"] or replicas), sentence


@settings(max_examples=400)
@given(
    st.integers(0, 3),
    st.integers(1, 8),
    st.integers(0, 200),
    st.lists(st.tuples(st.none() | st.integers(0, 200), st.sampled_from(["True", "True", "False"])), max_size=8),
)
def test_numbers_in_the_headline_give_its_count(
    kind: int, replicas: int, first: int, others: list[tuple[int | None, str]]
) -> None:
    states = [(first, "True"), *others]
    pods = tuple(b.pod(f"web-{index}", ready=ready) for index, (_, ready) in enumerate(states))
    kinds: list[tuple[MetricSpec, Reading]] = [
        (b.cpu(60), b.usage(*(value and value * 10 for value, _ in states))),
        (b.pods_metric(60_000), b.samples(*(value and value * 1000 for value, _ in states))),
        (b.external_metric(value_milli=60_000), b.series(first * 1000)),
        (b.external_metric(average_milli=20_000), b.series(first * 1000)),
    ]
    metric, reading = kinds[kind]
    observed = b.observation(b.scale(replicas, status=len(pods)), reading, pods=pods)
    sync = attempt_sync(b.hpa(metric), observed, b.now())
    write = Written() if sync.decision.rescales else None
    check_arithmetic(explain_sync(sync.inputs, write, search=False).summary)

    # Under the built-in controller, the sentence comes from the status.
    status = conclude(sync.inputs.autoscaler, observed.status, sync.decision, write, b.now()).status
    local = describe_foreign(replace(sync.inputs, observation=replace(observed, status=status)))
    report = report_status(local, status, (), Depth.CALCULATION, b.wall_ns(0))
    assert report.explained is not None
    check_arithmetic(report.explained.summary)
    is_divided = metric == b.external_metric(average_milli=20_000)
    assert ("per replica" in report.explained.summary) == is_divided
