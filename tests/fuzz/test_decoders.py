"""A short fuzzing run of the decoders, lint and replay. `make fuzz` runs longer."""

import functools
from random import Random

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from controller.kube.rest.client import LineSplitter
from tests.fuzz import corpus
from tests.fuzz.decoders import CALLS_FREE, CALLS_PER_BYTE_MAX, TargetStats, count_calls, fuzz, generate_inputs, run
from tests.fuzz.message_checks import MESSAGE_CHARACTERS_MAX, check_messages
from tests.fuzz.mutations import DEPTH, encode, mutate_structure, slots
from tests.fuzz.targets import Outcome, Target, build_targets
from tests.support.metrics_lists import all_pod_metrics, each_pod_metrics

SEED = 20260131
TARGETS = {target.name: target for target in build_targets()}
every_target = pytest.mark.parametrize("target", TARGETS.values(), ids=TARGETS)

JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(max_size=8),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=6), inner, max_size=4),
    max_leaves=8,
)


def test_mutated_inputs_give_results_or_clear_errors() -> None:
    all_stats = run(SEED, 4_000)
    assert [line for stats in all_stats for line in stats.failures] == []
    assert all(stats.rejected > 10 or stats.name == "error response" for stats in all_stats)
    assert all(stats.accepted for stats in all_stats), "some inputs must get past the parser"


@pytest.mark.parametrize("name", sorted(TARGETS.keys() - {"lint", "error response"}))
def test_seed_documents_are_accepted(name: str) -> None:
    """Lint is excluded because its seeds include invalid manifests."""
    target = TARGETS[name]
    assert [target.read(document).messages for document in target.documents] == [()] * len(target.documents)


@every_target
def test_truncated_documents(target: Target) -> None:
    document = min(target.documents, key=len)
    step = max(1, len(document) // 60)
    stats = TargetStats(target.name)
    fuzz(target, (document[:end] for end in range(0, len(document), step)), stats)
    assert stats.failures == []


@every_target
def test_deeply_nested_documents(target: Target) -> None:
    bombs = [b"[" * DEPTH, b"[" * DEPTH + b"]" * DEPTH, b'{"a":' * DEPTH + b"1" + b"}" * DEPTH]
    for name in ("metadata", "spec", "status", "items", "object", "hpa", "scale"):
        bombs += [
            b'{"kind":"HorizontalPodAutoscaler","apiVersion":"autoscaling/v2","'
            + name.encode()
            + b'":'
            + bombs[1]
            + b"}"
        ]
    stats = TargetStats(target.name)
    fuzz(target, iter(bombs), stats)
    assert stats.failures == []


@every_target
@settings(max_examples=10)
@given(data=st.data())
def test_arbitrary_json_in_any_field(target: Target, data: st.DataObject) -> None:
    document = min(target.documents, key=len)
    lines = document.splitlines() if target.is_json_lines else [document]
    at = data.draw(st.integers(0, len(lines) - 1))
    tree = msgspec.json.decode(lines[at])
    locations = slots(tree)
    parent, key = locations[data.draw(st.integers(0, len(locations) - 1))]
    parent[key] = data.draw(JSON)
    lines[at] = encode(tree)
    assert check_messages(target.read(b"\n".join(lines))) is None


@every_target
def test_cost_is_linear_in_input_size(target: Target) -> None:
    for data in generate_inputs(target, Random(SEED), 15):  # noqa: S311
        calls = count_calls(functools.partial(target.read, data))
        assert calls < CALLS_FREE + CALLS_PER_BYTE_MAX * len(data), data[:200]


def test_malformed_pod_metrics_item_does_not_affect_others() -> None:
    random = Random(SEED)  # noqa: S311
    valid = all_pod_metrics(encode(corpus.pod_metrics(6)))
    for _ in range(100):
        body = corpus.pod_metrics(6)
        mutated = random.randrange(6)
        item = body["items"][mutated]
        containers = mutate_structure(random, encode({"containers": item["containers"]}))
        try:
            fields = msgspec.json.decode(containers, type=dict[str, msgspec.Raw])
            body["items"][mutated] = {**fields, "metadata": item["metadata"]}
            msgspec.json.decode(encode(body))
        except ValueError:
            continue  # Invalid JSON fails the whole list.
        found = each_pod_metrics(encode(body))
        assert len(found) == len(valid)
        assert [*found[:mutated], *found[mutated + 1 :]] == [*valid[:mutated], *valid[mutated + 1 :]]


@given(st.binary(max_size=200), st.lists(st.integers(1, 20), max_size=30))
def test_framing_is_independent_of_chunk_boundaries(stream: bytes, cuts: list[int]) -> None:
    lines = LineSplitter()
    at = 0
    found: list[bytes] = []
    for cut in [*cuts, len(stream)]:
        found += lines.feed(stream[at : at + cut])
        at += cut
    whole = stream.split(b"\n")
    assert found == [line for line in whole[:-1] if line.strip()]
    assert lines.rest == whole[-1]


@pytest.mark.parametrize(
    "outcome",
    [
        Outcome(accepted=False),
        Outcome(accepted=False, messages=("something is wrong",)),
        Outcome(accepted=False, messages=("two\nlines - at `$.spec`",)),
        Outcome(accepted=False, messages=("x" * (MESSAGE_CHARACTERS_MAX + 1) + " - at `$.spec`",)),
        Outcome(accepted=True, messages=("",)),
    ],
)
def test_message_check_rejects_bad_messages(outcome: Outcome) -> None:
    assert check_messages(outcome) is not None
