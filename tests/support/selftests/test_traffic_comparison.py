"""Test the normalization and comparison of recorded API traffic."""

from __future__ import annotations

import gzip
import json
from typing import Any

from tests.e2e.lab_traffic import traffic
from tests.e2e.lab_traffic.recording_proxy import Exchange

SCALE = "/apis/apps/v1/namespaces/shop-1/deployments/web/scale"
REQUEST_LINE = "GET /apis/apps/v1/namespaces/{namespace}/deployments/web/scale"
JSON = {"Content-Type": "application/json"}


def exchange(method: str = "GET", path: str = SCALE, code: int = 200, got: Any = None, **values: Any) -> Exchange:
    response = bytearray(json.dumps({"spec": {"replicas": 2}} if got is None else got).encode())
    return Exchange(
        method, path, values.pop("query", {}), {"Accept": "application/json"}, b"", code, JSON, response, **values
    )


def differences(real: list[Exchange], other: list[Exchange]) -> dict[str, set[str]]:
    return traffic.differences(traffic.summarize(real, "shop-1"), traffic.summarize(other, "shop-1"))


def test_values_and_repetitions_do_not_matter() -> None:
    other = exchange(got={"spec": {"replicas": 5}})
    assert differences([exchange()], [other, other]) == {}


def test_fields_types_and_statuses_matter() -> None:
    assert differences([exchange()], [exchange(got={"spec": {"replicas": "2"}})]) == {
        REQUEST_LINE: {"- response 200 .spec.replicas: int", "+ response 200 .spec.replicas: str"}
    }
    assert differences([exchange()], [exchange(got={"spec": {}})]) == {
        REQUEST_LINE: {"- response 200 .spec.replicas: int", "+ response 200 .spec: empty"}
    }
    assert differences([exchange()], [exchange(), exchange(code=403)])[REQUEST_LINE] >= {"+ status 403"}


def test_one_sided_request_is_reported() -> None:
    assert differences([exchange()], []) == {REQUEST_LINE: {"- never requested"}}
    queried = exchange(query={"labelSelector": "app=web", "resourceVersion": "7"})
    assert differences([], [queried]) == {
        f"{REQUEST_LINE}?labelSelector=app=web&resourceVersion={{varies}}": {"+ requested only here"}
    }


def test_watch_events_are_compared_by_type() -> None:
    lines = [{"type": "ADDED", "object": {"a": 1}}, {"type": "BOOKMARK", "object": {"a": None}}]
    watch = exchange(query={"watch": "true"})
    watch.response_body = bytearray(b"".join(json.dumps(line).encode() + b"\n" for line in lines) + b'{"type": "CUT O')
    (facts,) = traffic.summarize([watch], "shop-1").values()
    assert {fact for fact in facts if fact.startswith("response 200")} == {
        "response 200 ADDED .a: int",
        "response 200 BOOKMARK .a: null",
    }


def test_sequences_omit_duplicates() -> None:
    exchanges = [exchange(), exchange(), exchange("PUT"), exchange("PUT", code=403), exchange("PUT"), exchange(code=0)]
    path = "/apis/apps/v1/namespaces/{namespace}/deployments/web/scale"
    assert traffic.sequences(exchanges, "shop-1") == {path: ["GET 200", "PUT 200", "PUT 403"]}
    event = exchange("PATCH", "/api/v1/namespaces/shop-1/events/web.18a")
    assert traffic.sequences([event], "shop-1") == {"/api/v1/namespaces/{namespace}/events/web.{id}": ["PATCH 200"]}


def test_sequences_omit_conflict_retries() -> None:
    exchanges = [
        exchange(),
        exchange("PUT", code=409),
        exchange(),
        exchange("PUT", code=409),
        exchange(),
        exchange("PUT"),
    ]
    path = "/apis/apps/v1/namespaces/{namespace}/deployments/web/scale"
    assert traffic.sequences(exchanges, "shop-1") == {path: ["GET 200", "PUT 200"]}
    assert traffic.sequences([*exchanges, exchange()], "shop-1") == {path: ["GET 200", "PUT 200"]}


def test_gzip_and_text_responses_are_decoded() -> None:
    packed = exchange()
    packed.response_body = bytearray(gzip.compress(packed.response_body))
    packed.response_headers = {**JSON, "Content-Encoding": "gzip"}
    assert packed.decode_response() == [{"spec": {"replicas": 2}}]
    plain = Exchange("GET", "/apis/none", {}, {}, b"", 404, {"Content-Type": "text/plain"}, bytearray(b"no such page"))
    assert plain.decode_response() == ["no such page"]
