"""Label matchers and query rendering."""

from __future__ import annotations

import pytest

from controller.api import selectors
from controller.metrics.prometheus.matchers import Matchers, QueryError
from controller.metrics.prometheus.rules import QUERY_FIELDS
from controller.metrics.prometheus.templates import Template


def filled(matchers: Matchers, text: str = "<<.LabelMatchers>>") -> str:
    return matchers.fill(Template(text, QUERY_FIELDS), "requests", ("pod", "container"))


@pytest.mark.parametrize(
    ("selector", "matcher"),
    [
        ("queue=mail", 'queue="mail"'),
        ("queue==mail", 'queue="mail"'),
        ("queue!=mail", 'queue!="mail"'),
        ("queue in (mail)", 'queue=~"mail"'),
        ("queue in (sms,mail)", 'queue=~"mail|sms"'),
        ("queue notin (mail)", 'queue!~"mail"'),
        ("queue notin (sms,mail)", 'queue!~"mail|sms"'),
        ("queue", 'queue!=""'),
        ("!queue", 'queue=""'),
        ("queue=mail,verb!=GET", 'queue="mail",verb!="GET"'),
    ],
)
def test_selector_converts_to_matchers(selector: str, matcher: str) -> None:
    assert filled(Matchers(selectors.parse(selector))) == matcher


@pytest.mark.parametrize(
    ("selector", "said"),
    [
        ("size > 3", "compares 'size', which PromQL has no matcher for"),
        ("size < 3", "compares 'size', which PromQL has no matcher for"),
        ("example.com/queue=mail", "names 'example.com/queue', which no Prometheus label can be called"),
    ],
)
def test_inexpressible_selector_is_rejected(selector: str, said: str) -> None:
    with pytest.raises(QueryError, match=said):
        Matchers(selectors.parse(selector))


def test_namespace_and_objects_follow_selector() -> None:
    matchers = Matchers(selectors.parse("queue=mail"))
    matchers.add_equal("namespace", "shop")
    matchers.add_objects("pod", ["web-1", "web-2"])
    assert filled(matchers) == 'queue="mail",namespace="shop",pod=~"web-1|web-2"'
    assert matchers.values == {"queue": "mail", "namespace": "shop", "pod": "web-1|web-2"}
    one = Matchers()
    one.add_objects("pod", ["web-1"])
    assert filled(one) == 'pod="web-1"'


@pytest.mark.parametrize("name", ["", "web|.*", 'web"}', "web 1", "-web"])
def test_unsafe_object_name_is_rejected(name: str) -> None:
    with pytest.raises(QueryError, match="cannot be the name of an object"):
        Matchers().add_objects("pod", ["web-1", name])


def test_template_receives_all_fields() -> None:
    matchers = Matchers()
    matchers.add_equal("namespace", "shop")
    text = '<<.Series>> <<.GroupBy>> <<index .LabelValuesByName "namespace">> <<range .GroupBySlice>>(<<.>>)<<end>>'
    assert filled(matchers, text) == "requests pod,container shop (pod)(container)"


def test_render_failure_raises_query_error() -> None:
    with pytest.raises(QueryError, match="the rule's query cannot be filled in: range cannot go over 'requests'"):
        filled(Matchers(), "<<range .Series>>1<<end>>")


def test_empty_query_is_rejected() -> None:
    with pytest.raises(QueryError, match="empty once filled in"):
        filled(Matchers(), " <<.LabelMatchers>> ")
