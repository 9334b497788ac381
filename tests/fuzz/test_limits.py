"""Size limits reject unbounded input and accept large valid input."""

import asyncio
import gzip
from contextlib import suppress

import msgspec
import pytest
from aiohttp import web

from controller.api.observed import PodUsage
from controller.kube.discovery import VALID_S, Discovery, NoMatch
from controller.kube.errors import ApiError, ClientError, ResponseTooLarge, TransportError
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import LINE_BYTES_MAX, RESPONSE_BYTES_MAX, LineSplitter
from lab.apiserver.server import LabServer
from tests.fuzz import corpus
from tests.fuzz.bad_responses import endless
from tests.fuzz.mutations import encode
from tests.fuzz.proxy import Proxy
from tests.support.kube_clients import connected_to
from tests.support.metrics_lists import all_pod_metrics, each_pod_metrics

MEBIBYTE = 1024 * 1024


async def test_endless_body_is_rejected() -> None:
    async with LabServer() as lab, Proxy(lab.url) as proxy, connected_to(proxy.url) as client:
        proxy.overrides["/endless"] = endless(2 * RESPONSE_BYTES_MAX)
        with pytest.raises(ClientError) as raised:
            await client.get("/endless", RequestClass.CUSTOM_METRICS)
        assert str(RESPONSE_BYTES_MAX) in str(raised.value)
        assert await client.get("/version", RequestClass.DISCOVERY)


async def test_stalled_body_times_out() -> None:
    async def hold(request: web.BaseRequest) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b'{"items":[')
        await asyncio.Event().wait()
        return response

    async with LabServer() as lab, Proxy(lab.url) as proxy, connected_to(proxy.url) as client:
        proxy.overrides["/silent"] = hold
        with pytest.raises(TransportError):
            await client.get("/silent", RequestClass.CUSTOM_METRICS, timeout_s=0.2)


async def test_truncated_gzip_is_an_error() -> None:
    packed = gzip.compress(encode(corpus.pod_metrics(200)))

    async def cut(_: web.BaseRequest) -> web.StreamResponse:
        return web.Response(body=packed[: len(packed) // 2], headers={"Content-Encoding": "gzip"})

    async with LabServer() as lab, Proxy(lab.url) as proxy, connected_to(proxy.url) as client:
        proxy.overrides["/cut"] = cut
        try:
            body = await client.get("/cut", RequestClass.CUSTOM_METRICS)
        except ApiError as error:
            assert str(error).isprintable()  # noqa: PT017  # Either the request or the decoder may fail.
        else:
            with pytest.raises(ValueError, match="truncated"):
                all_pod_metrics(body)


def test_endless_watch_line_is_rejected() -> None:
    lines = LineSplitter()
    chunk = b" " * MEBIBYTE
    for _ in range(LINE_BYTES_MAX // MEBIBYTE):
        assert list(lines.feed(chunk)) == []
    with pytest.raises(ResponseTooLarge):
        list(lines.feed(chunk))


def test_large_list_with_one_bad_item_is_accepted() -> None:
    count = 10_000
    mutated = 3_141
    item = corpus.pod_metrics(1)["items"][0]
    before, _, after = encode(item).partition(b'"web-0"')
    parts = [b'%s"web-%d"%s' % (before, number, after) for number in range(count)]
    parts[mutated] = parts[mutated].replace(b'"64Mi"', b'"NaN"')
    body = b'{"items":[' + b",".join(parts) + b"]}"
    assert 10 * len(body) < RESPONSE_BYTES_MAX, "100,000 pods must fit"
    found = each_pod_metrics(body)
    assert len(found) == count
    valid = [usage for usage in found if isinstance(usage, PodUsage)]
    assert len(valid) == count - 1
    assert f"web-{mutated}" in str(found[mutated])
    assert msgspec.json.encode(valid[0].containers) == msgspec.json.encode(valid[-1].containers)


async def test_discovery_evicts_unknown_groups() -> None:
    now_s = 0.0
    async with LabServer() as lab, connected_to(lab.url) as client:
        discovery = Discovery(client, lambda: now_s)
        for number in range(20):
            with suppress(NoMatch):
                await discovery.resources(f"group-{number}.example.com", "Widget")
            now_s += VALID_S + 1
        assert len(discovery._groups) <= 2
        assert await discovery.resources("apps", "Deployment")
