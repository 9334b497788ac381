"""The http-json metrics source."""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from controller.api.observed import ExternalReading, ObjectReading, ReadFailure
from controller.api.selectors import LabelSelector
from controller.kube.errors import ConfigurationError
from controller.metrics.client import MetricNotFound, MetricQuery, MetricResult
from controller.metrics.http_json import VALUES_MAX, HttpJsonMetricsClient
from tests.support.certificates import make_certificate
from tests.support.metrics_clients import deployment_query, external_query, pods_query
from tests.support.raw_server import RawServer, http_response, serving
from tests.support.tls_server import serving_tls


async def read_metric(
    response: bytes, query: MetricQuery, path: str = "$.value", url: str = "/{namespace}/{metric}", **more: str
) -> tuple[MetricResult, RawServer]:
    async with serving(response) as server:
        options = {"url": server.url + url, "value": path, **{key.replace("_", "-"): more[key] for key in more}}
        source = HttpJsonMetricsClient(options, asyncio.get_running_loop().time, 0.0)
        try:
            return await source.read(query), server
        finally:
            await source.close()


@pytest.mark.parametrize(
    ("body", "path", "expected"),
    [
        (b'{"value": 3}', "$.value", (3000,)),
        (b'{"value": 0.0011}', "$.value", (2,)),
        (b'{"value": "1500m"}', "$.value", (1500,)),
        (b'{"value": -2e1}', "$.value", (-20000,)),
        (b'{"value": 2.964393875E-314}', "$.value", (1,)),
        (b'{"value": 0e-400}', "$.value", (0,)),
        (b'{"q": [{"n": 1}, {"n": 2.5}]}', "$.q[*].n", (1000, 2500)),
        (b'{"q": [{"n": 1, "k": "a"}, {"n": 2, "k": "b"}]}', "$.q[?@.k == 'b'].n", (2000,)),
        (b"{}", "$.value", ()),
    ],
)
async def test_external_values_are_converted_to_milli_units(body: bytes, path: str, expected: tuple[int, ...]) -> None:
    found, server = await read_metric(http_response(body), external_query("a/b c"), path)
    assert found == ExternalReading(expected)
    assert server.requests[0].target == "/default/a%2Fb%20c"


async def test_object_metric_requires_one_value() -> None:
    url = "/{kind}/{name}?m={metric}"
    found, server = await read_metric(http_response(b'{"value": 3}'), deployment_query("rps"), url=url)
    assert found == ObjectReading(3000)
    assert server.requests[0].target == "/Deployment/web?m=rps"
    for body in (b'{"value": []}', b'{"value": [1, 2]}'):
        found, _ = await read_metric(http_response(body), deployment_query("rps"), "$.value[*]")
        assert isinstance(found, ReadFailure)


@pytest.mark.parametrize(
    ("times", "expected_s"),
    [
        (b"1700000000", 1_700_000_000.0),
        (b"1700000000.25", 1_700_000_000.25),
        (b'"2023-11-14T22:13:20Z"', 1_700_000_000.0),
        (b'"2023-11-14T22:13:20Z", 1600000000', 1_600_000_000.0),
        (b"", None),
    ],
)
async def test_oldest_timestamp_is_used(times: bytes, expected_s: float | None) -> None:
    body = http_response(b'{"value": 3, "at": [' + times + b"]}")
    expected_ns = None if expected_s is None else round(expected_s * 1000) * 10**6
    found, _ = await read_metric(body, external_query("depth"), timestamp="$.at[*]")
    assert found == ExternalReading((3000,), expected_ns)
    found, _ = await read_metric(body, deployment_query("rps"), timestamp="$.at[*]")
    assert found == ObjectReading(3000, expected_ns)


@pytest.mark.parametrize(
    ("queues", "expected_s"),
    [
        (b'{"n": 1, "at": 1700000000}, {"n": 2, "at": 1600000000}, {"n": 3, "at": 1700000000}', 1_600_000_000),
        (b'{"n": 1, "at": 1700000000}, {"n": 2}, {"n": 3, "at": 1700000000}', None),
        (b'{"n": 1, "at": 1700000000}, {"at": 1600000000}', 1_600_000_000),
        (b'{"n": 1}, {"n": 2}', None),
        (b'{"at": 1700000000}', 1_700_000_000),
    ],
)
async def test_partial_timestamps_give_unknown_age(queues: bytes, expected_s: int | None) -> None:
    body = http_response(b'{"q": [' + queues + b"]}")
    found, _ = await read_metric(body, external_query("depth"), "$.q[*].n", timestamp="$.q[*].at")
    assert isinstance(found, ExternalReading)
    assert found.timestamp_ns == (None if expected_s is None else expected_s * 10**9)


async def test_single_timestamp_covers_all_values() -> None:
    body = http_response(b'{"at": 1700000000, "q": [1, 2, 3]}')
    found, _ = await read_metric(body, external_query("depth"), "$.q[*]", timestamp="$.at")
    assert found == ExternalReading((1000, 2000, 3000), 1_700_000_000 * 10**9)


@pytest.mark.parametrize("time", [b'"yesterday"', b"true", b"{}", b"1e30", b"1700000000000"])
async def test_invalid_timestamp_is_a_failure(time: bytes) -> None:
    found, _ = await read_metric(
        http_response(b'{"value": 3, "at": ' + time + b"}"), external_query("depth"), timestamp="$.at"
    )
    assert isinstance(found, ReadFailure)
    assert "timestamp" in found.message


async def test_selector_requires_placeholder() -> None:
    query = external_query("depth", LabelSelector((("queue", "orders"),)))
    found, server = await read_metric(http_response(b'{"value": 3}'), query)
    assert isinstance(found, ReadFailure)
    assert server.requests == []
    found, server = await read_metric(http_response(b'{"value": 3}'), query, url="/{metric}?s={selector}")
    assert found == ExternalReading((3000,))
    assert server.requests[0].target == "/depth?s=queue%3Dorders"


async def test_token_is_read_from_file(tmp_path: Path) -> None:
    token = tmp_path / "token"
    token.write_text("one\n")
    _, server = await read_metric(http_response(b'{"value": 3}'), external_query("depth"), token_file=str(token))
    assert server.requests[0].header("authorization") == "Bearer one"
    found, _ = await read_metric(
        http_response(b'{"value": 3}'), external_query("depth"), token_file=str(tmp_path / "none")
    )
    assert isinstance(found, ReadFailure)


@pytest.mark.parametrize(
    ("response", "part"),
    [
        (http_response(b"<html>"), "is not valid JSON"),
        (http_response(b'{"value": true}'), "matched a boolean, expected a number"),
        (http_response(b'{"value": null}'), "null"),
        (http_response(b'{"value": "soon"}'), "invalid number"),
        (http_response(b'{"value": 1e999}'), "a number of 1000 digits is out of bounds"),
        (http_response(b'{"value": %b.0}' % (b"9" * 900_000)), "a number of 900000 digits is out of bounds"),
        (http_response(b'{"value": 1e9999999999999999999999}'), "is not valid JSON"),
        (http_response(b"[" * 5000), "is not valid JSON"),
        (http_response(b'"' + b"x" * 1_100_000 + b'"'), "is larger than"),
        (http_response(b"", status="500 Internal Server Error"), "HTTP status 500"),
        (http_response(b"", "Location: /", status="302 Found"), "HTTP status 302"),
    ],
    ids=lambda value: value if isinstance(value, str) else "response",
)
async def test_invalid_response_is_a_failure(response: bytes, part: str) -> None:
    found, _ = await read_metric(response, external_query("depth"))
    assert isinstance(found, ReadFailure)
    assert part in found.message
    assert len(found.message) < 300


async def test_value_count_is_limited() -> None:
    def values(count: int) -> bytes:
        return http_response(b'{"value":[%b]}' % b",".join([b"1"] * count))

    found, _ = await read_metric(values(VALUES_MAX + 1), external_query("depth"), "$.value[*]")
    assert found == ReadFailure(f"the JSONPath matched {VALUES_MAX + 1} values, more than {VALUES_MAX}")


async def test_deep_document_is_a_failure() -> None:
    deep = b'{"a":' * 300 + b"1" + b"}" * 300
    found, _ = await read_metric(http_response(deep), external_query("depth"), path="$..a")
    assert found == ReadFailure("the JSONPath cannot be applied: recursion limit exceeded (at character 2)")


async def test_large_document_is_parsed_once() -> None:
    entries = b",".join(b'{"n":%d}' % number for number in range(9)).ljust(40_000)
    async with serving(http_response(b'{"q":[%b]}' % entries)) as server:
        options = {"url": f"{server.url}/all", "value": "$.q[*].n"}
        source = HttpJsonMetricsClient(options, asyncio.get_running_loop().time, 60.0)
        try:
            found = [await source.read(external_query(metric)) for metric in ("a", "b")]
        finally:
            await source.close()
    assert isinstance(found[0], ExternalReading)
    assert len(found[0].values_milli) == 9
    assert found[0] is found[1]
    assert len(server.requests) == 1


async def test_404_and_pods_metrics_are_not_found() -> None:
    found, _ = await read_metric(http_response(b"", status="404 Not Found"), external_query("depth"))
    assert isinstance(found, MetricNotFound)
    found, _ = await read_metric(http_response(b"{}"), pods_query("rps"))
    assert isinstance(found, MetricNotFound)


@pytest.mark.parametrize(
    ("options", "part"),
    [
        ({"value": "$"}, r"http-json\.url"),
        ({"url": "http://a/"}, r"http-json\.value"),
        ({"url": "http://a/", "value": "$["}, r"'\$\[' is not a valid JSONPath: unexpected end of query$"),
        ({"url": "http://a/", "value": "$.a.[0]"}, r"expected a shorthand selector \(at character 5\)$"),
        ({"url": "http://a/{pod}", "value": "$"}, "{pod} is unknown"),
        ({"url": "http://{metric}/", "value": "$"}, "a fixed host"),
        ({"url": "http://a:b/", "value": "$"}, r"http-json\.url: "),
        ({"url": "http://a..b/", "value": "$"}, r"http-json\.url: 'a\.\.b' is not a valid hostname"),
        ({"url": "https://" + 64 * "a", "value": "$"}, "is not a valid hostname"),
        ({"url": "http://a:b@c/", "value": "$"}, "must not contain credentials"),
        ({"url": "file:///a", "value": "$"}, "http or https"),
        ({"url": "http://a/", "value": "$", "x": "y"}, r"http-json\.x is unknown"),
    ],
)
def test_invalid_options_are_rejected(options: Mapping[str, Any], part: str) -> None:
    with pytest.raises(ConfigurationError, match=part):
        HttpJsonMetricsClient(options, lambda: 0.0, 0.0)


async def test_ca_file_is_reloaded(tmp_path: Path) -> None:
    (tmp_path / "ours").mkdir()
    (tmp_path / "other").mkdir()
    trusted, other = make_certificate(tmp_path / "ours"), make_certificate(tmp_path / "other")
    ca_file = tmp_path / "ca.crt"
    ca_file.write_bytes(Path(other.certificate).read_bytes())  # noqa: ASYNC240
    async with serving(http_response(b'{"value": 3}'), serving_tls(trusted)) as server:
        options = {"url": f"{server.url}/{{metric}}", "value": "$.value", "ca-file": str(ca_file)}
        source = HttpJsonMetricsClient(options, asyncio.get_running_loop().time, 0.0)
        try:
            rejected = await source.read(external_query("depth"))
            assert isinstance(rejected, ReadFailure)
            assert "certificate" in rejected.message
            ca_file.write_bytes(Path(trusted.certificate).read_bytes())  # noqa: ASYNC240
            assert await source.read(external_query("depth")) == ExternalReading((3000,))
            ca_file.write_text("nothing that is a certificate")
            assert await source.read(external_query("depth")) == ExternalReading((3000,))
        finally:
            await source.close()
        source = HttpJsonMetricsClient(options, asyncio.get_running_loop().time, 0.0)
        unusable = await source.read(external_query("depth"))
        await source.close()
        assert isinstance(unusable, ReadFailure)
        assert f"the certificates in {ca_file} cannot be used" in unusable.message
