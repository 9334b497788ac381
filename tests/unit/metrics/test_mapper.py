"""Resource name resolution, including failures of API discovery."""

import asyncio
from typing import Any

import msgspec
import structlog

from controller.metrics.prometheus.labels import LabelMapping
from controller.metrics.prometheus.mapper import RETRY_S, VALID_S, Named, ResourceMapper, ResourceNames
from controller.metrics.prometheus.rules import LABEL_FIELDS, GroupResource, Mapping
from controller.metrics.prometheus.templates import Template
from tests.support.kube_clients import connected_to
from tests.support.raw_server import Received, answer, serving
from tests.unit.metrics.asking import SERVED

PODS = GroupResource("", "pods")


class Groups:
    """An API server whose `apps` group can fail."""

    def __init__(self) -> None:
        self.asked = 0
        self.broken = False

    async def say(self, received: Received, writer: asyncio.StreamWriter) -> None:
        body: Any = SERVED.get(received.target)
        if received.target == "/apis/apps/v1":
            self.asked += 1
            if self.broken:
                writer.write(answer(b"{}", status="503 Service Unavailable"))
                return
        writer.write(answer(msgspec.json.encode(body)))


def test_exact_group_wins_over_prefix() -> None:
    longer, short = Named("apps.example.com", "workers", "worker"), Named("apps", "workers", "worker")
    names = ResourceNames([longer, short])
    assert names.find(GroupResource("apps", "worker")) == short.group_resource
    assert names.find(GroupResource("apps.ex", "worker")) == longer.group_resource
    assert names.find(GroupResource("batch", "worker")) is None


def test_group_is_sanitized_in_label() -> None:
    names = ResourceNames([Named("batch.my-company.io", "workers", "worker")])
    mapping = LabelMapping(Mapping(template=Template("<<.Group>>_<<.Resource>>", LABEL_FIELDS)), names)
    assert mapping.label_of(GroupResource("batch.my-company.io", "workers")) == "batch_my_company_io_worker"




async def test_failed_group_keeps_known_resources() -> None:
    groups, now_s, deployments = Groups(), 0.0, GroupResource("apps", "deployments")
    async with serving(groups.say) as server, connected_to(server.url) as client:
        mapper = ResourceMapper(client, lambda: now_s)
        assert (await mapper.names()).find(GroupResource("", "deployment")) == deployments
        groups.broken = True
        for wait_s in (VALID_S, RETRY_S):
            now_s += wait_s
            assert (await mapper.renewed()).find(GroupResource("", "deployment")) == deployments
        assert groups.asked == 3
        await mapper.close()


async def test_failed_group_is_logged_once() -> None:
    groups, now_s = Groups(), 0.0
    groups.broken = True
    async with serving(groups.say) as server, connected_to(server.url) as client:
        mapper = ResourceMapper(client, lambda: now_s)
        with structlog.testing.capture_logs() as logs:
            for number in range(1, 4):
                assert (await mapper.names()).find(PODS) == PODS
                await mapper.renewed()
                assert groups.asked == number
                now_s += RETRY_S
        assert [line["path"] for line in logs] == ["/apis/apps/v1"]
        await mapper.close()
