"""An annotated query is accepted exactly if it is within the bounds, wherever the expensive part is."""

import math
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from controller.metrics.options import QueryPolicy
from controller.metrics.prometheus.promql.bounds import ADDED_LABEL_BYTES_MAX, FUNCTIONS, STORED_VALUE_BYTES
from controller.metrics.prometheus.promql.literals import PromqlError
from controller.metrics.prometheus.promql.patterns import estimate_compiled_size
from controller.metrics.prometheus.promql.queries import restrict_to_namespace

LONG = "x" * 129
WRAPPERS = [
    "(%s)",
    "-(%s)",
    "sum(%s)",
    "up + (%s)",
    "(%s) or up",
    "abs(%s)",
    "topk(scalar(%s), up)",
    "clamp(up, 0, scalar(%s))",
]


@given(
    st.integers(1, 70),
    st.integers(0, 5),
    st.lists(
        st.tuples(st.sampled_from(WRAPPERS), st.integers(0, 30), st.integers(1, 120), st.integers(0, 3)), max_size=3
    ),
)
def test_nested_ranges_offsets_and_steps_accumulate(
    range_min: int, offset_days: int, layers: list[tuple[str, int, int, int]]
) -> None:
    query = f"rate(a[{range_min}m]{f' offset {offset_days}d' * bool(offset_days)})"
    steps = 1.0
    for wrapper, minutes, step_s, days in layers:
        query = wrapper % query
        if minutes:
            query = f"max_over_time(({query})[{minutes}m:{step_s}s]{f' offset {days}d' * bool(days)})"
            range_min = range_min + minutes
            offset_days = offset_days + days
            steps = steps * max(1, 60 * minutes / step_s)
    subqueries = [(minutes, step_s) for _, minutes, step_s, _ in layers if minutes]
    # Each subquery also runs over the ranges around it, and the subqueries inside it multiply those steps.
    for index, (_, step_s) in enumerate(subqueries):
        inside = math.prod(max(1, 60 * minutes / step) for minutes, step in subqueries[:index])
        steps = max(steps, inside * 60 * sum(minutes for minutes, _ in subqueries[index:]) / step_s)
    if range_min > 60 or offset_days > 7 or steps > 720.001:
        with pytest.raises(PromqlError, match=r"range|offset|steps"):
            restrict_to_namespace(query, "shop")
    elif steps < 719.999 and steps * (1 + query.count("up")) < 1439.999:
        restrict_to_namespace(query, "shop")


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ('{job="web"}', "metric name"),
        ('{__name__=~"a|b"}', "metric name"),
        ('{__name__="",job="web"}', "metric name"),
        ('rate({__name__!="a",job="web"}[1m])', "metric name"),
        ("max_over_time(max_over_time(vector(1)[1ms:1ms])[59m:5s])", "steps"),
        (f'label_replace(up, "a", "{"x" * 257}", "", "")', "replacement has 257 bytes"),
        ('label_replace(up, "a", ("$1$1"), "a", "(.*)")', "must be a string"),
        ('count_values("a", up)', "count_values is not allowed"),
        ("topk by (pod) (21, up)", "topk must be a number up to 20"),
        ("topk without () (Inf, up)", "topk must be a number up to 20"),
        ("bottomk(scalar(up), up) by (pod)", "bottomk must be a number up to 20"),
        ("limitk(1, up)", "limitk is not allowed"),
        (f'up{{a=~"(?:{"." * 11}){{1000}}"}}', "repeat counts"),
        ('up{a!~"(?:a*a*a*a*a*a*){1000}"}', "repeat counts"),
        ("up{" + 'a=~".{1000}",' * 10 + "}", "repeat counts"),
        ('label_replace(up, "a", "", "a", "(..........){1000}")', "repeat counts"),
        (f'label_replace(up, "a", "", "a", "(?:{"(.?)" * 59}){{40}}")', "pattern of label_replace has"),
        (f'up{{a=~"{"a" * 2001}"}}', "pattern has"),
        ("up{a=~`\\pL`}", "Unicode classes"),
        ("up{a=~`(?si)[B-\\x{1E942}]`}", "ignores case"),
        (f'up{{a="{"é" * 257}"}}', "label value has 514 bytes"),
        (f'up{{{LONG}="a"}}', "label name has"),
        (f'sum by ("{LONG}") (up)', "label name has"),
        (f"up * on ({LONG}) up", "label name has"),
        (f"up * on () group_left ({LONG}) up", "label name has"),
        (f'label_replace(up, "{LONG}", "", "", "")', "label name has"),
        (f'label_join(up, "a", "", "{LONG}")', "label name has"),
        (f'label_join(up, "a", "{LONG * 2}", "a")', "separator has"),
        (LONG * 2, "metric name has"),
        (f'{{"{LONG * 2}"}}', "metric name has"),
        ("absent((up{" + "".join(f'a{n}="{LONG * 3}",' for n in range(6)) + "}))", "bytes of labels"),
        ("last_over_time((up * on () group_left (a) topk(1, up))[1m:1s])", "join that copies labels"),
        ("last_over_time((up + (up + up))[1m:100ms])", "steps in total"),
        (
            'label_join(last_over_time((up * on () group_left (a) up)[30s:1s]), "b", "", "a")',
            "bytes of labels",
        ),
        ("up @ 1000", "@ modifier"),
        ("rate(up[1m] @ 1000)", "@ modifier"),
        ("max_over_time(up[1m:] @ end())", "@ modifier"),
        ("up offset -1m", "negative"),
        ("+".join(["up"] * 21), "selectors, the limit is 20"),
    ],
)
def test_unbounded_part_is_rejected_anywhere(query: str, message: str) -> None:
    for wrapper in WRAPPERS:
        with pytest.raises(PromqlError, match=message):
            restrict_to_namespace(wrapper % query, "shop")


@pytest.mark.parametrize("query", ["topk by (pod) (20, up)", "bottomk(1000, up)"])
def test_topk_with_a_small_k_or_one_group_is_accepted(query: str) -> None:
    assert restrict_to_namespace(query, "shop").text.startswith(query[:4])


def test_policy_is_added_to_the_tenant_s_matchers() -> None:
    query = restrict_to_namespace('{__name__="a",cluster="us"}', "shop", QueryPolicy("tenant", (("cluster", "eu"),)))
    assert query.text == '{__name__="a",cluster="us",tenant="shop",cluster="eu"}'


@given(st.lists(st.tuples(st.booleans(), st.integers(1, 4), st.sampled_from(WRAPPERS[:6])), min_size=1, max_size=20))
def test_accepted_query_adds_a_bounded_size_to_the_labels(layers: list[tuple[bool, int, str]]) -> None:
    query = "up"
    sizes = [STORED_VALUE_BYTES]
    for number, (is_join, copies, wrapper) in enumerate(layers):
        sources = f', "l{number}"' * copies
        join = f'label_join({query}, "l{number + 1}", ""{sources})'
        replace = f'label_replace({query}, "l{number + 1}", "{"$1" * copies}", "l{number}", "(.*)")'
        query = wrapper % (join if is_join else replace)
        sizes.append(sizes[-1] * copies)

    if sum(sizes[1:]) > ADDED_LABEL_BYTES_MAX:
        with pytest.raises(PromqlError, match=r"bytes of labels|tokens"):
            restrict_to_namespace(query, "shop")
    elif sum(sizes[1:]) < ADDED_LABEL_BYTES_MAX * 0.8:
        restrict_to_namespace(query, "shop")


def repeat(inner: st.SearchStrategy[tuple[str, int]]) -> st.SearchStrategy[tuple[str, int]]:
    """Extend patterns, each of which comes with the number of its atoms when the repeat counts are written out."""
    groups = st.sampled_from(["(%s)", "(?:%s)", r"(%s)\Q\E", "(%s)(?s)"])
    counts = st.sampled_from(["{%d}", "{1,%d}", "{%d,}", "{%d}?"])
    repeated = st.builds(
        lambda item, group, count, times: (group % item[0] + count % times, item[1] * times),
        *(inner, groups, counts, st.integers(1, 1000)),
    )
    joined = st.builds(lambda left, right: (left[0] + right[0], left[1] + right[1]), inner, inner)
    return repeated | joined


ATOMS = st.sampled_from([(".", 1), ("^", 1), ("a*", 1), ("[)]", 1), (r"\)", 1), (r"\Q)(\E", 2), ("[a-z]{900}", 900)])


@given(st.recursive(ATOMS, repeat, max_leaves=8))
def test_pattern_size_is_never_underestimated(item: tuple[str, int]) -> None:
    pattern, atom_count = item
    assert estimate_compiled_size(pattern) >= atom_count


def test_every_allowed_function_exists() -> None:
    for name in FUNCTIONS:
        with suppress(PromqlError):
            restrict_to_namespace(f"{name}()", "shop")
            continue
        with pytest.raises(PromqlError, match="argument"):
            restrict_to_namespace(f"{name}()", "shop")


def test_function_outside_the_list_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    # The list has every stable function that the parser knows, so this stands for a later release of the parser.
    monkeypatch.setattr("controller.metrics.prometheus.promql.bounds.FUNCTIONS", FUNCTIONS - {"abs"})
    with pytest.raises(PromqlError, match="the function abs is not allowed"):
        restrict_to_namespace("abs(in_no_other_test)", "shop")


def test_defensive_query_with_ten_selectors_is_accepted() -> None:
    pods = 'namespace="shop",job="web",pod=~"a-workload-with-a-long-name-[a-z0-9]{1,10}-[a-z0-9]{5}"'
    parts = [
        f'sum by (pod) (histogram_count(rate({{"http.duration",{pods}}}[1h]))',
        f'* on (job, instance) group_left ("k8s.pod.name") max without (x) (target_info{{{pods}}}))',
        f"or 0 * min by (pod) (min_over_time(up{{{pods}}}[1h] offset 1h) == 1)",
        f"and on () min(count_over_time(up{{{pods}}}[2m])) >= scalar(max(max_over_time(up{{{pods}}}[2m]))) - 1",
        f"unless on (pod) count by (pod) (present_over_time(up{{{pods}}}[1h]) unless last_over_time(up{{{pods}}}[1m]))",
        f"and on () clamp_min(time() - avg(timestamp(up{{{pods}}})), 0) < 60",
        f'or label_replace(absent(up{{{pods}}}), "pod", "$1", "instance", "(.+):[0-9]+")',
        f"unless on () (sum(up{{{pods}}}) or vector(0)) == 0",
    ]
    restrict_to_namespace(" ".join(parts), "shop")
