"""The promises of docs/concepts/security.md about the command line."""

import asyncio
from http import HTTPStatus
from types import SimpleNamespace
from unittest.mock import AsyncMock

import aiohttp
import pytest

from controller.cli.commands import dashboard
from controller.kube.errors import NotLeading
from controller.kube.flowcontrol import RequestClass
from controller.tools.client.client import connect_cluster
from controller.tools.client.options import ControllerLocation
from tests.integration.cli.fakes import FakeCluster
from tests.support.cli import run_cli


async def test_commands_cannot_write_unless_they_ask_for_it(cluster: FakeCluster) -> None:
    location = ControllerLocation(kubeconfig=cluster.flag().removeprefix("--kubeconfig="))
    async with connect_cluster(location) as (_, client):
        with pytest.raises(NotLeading):
            await client.call(lambda api: api.core_v1.patch_namespaced_config_map("a", "b", {}), RequestClass.STATUS)
    assert cluster.writes == []


def test_dashboard_listens_on_loopback_and_checks_the_host(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    statuses = []
    printed: list[str] = []
    monkeypatch.setattr(dashboard, "print_lines", printed.append)

    async def send_request(_: asyncio.Event) -> None:
        url = printed[0].split()[1]
        assert url.startswith("http://127.0.0.1:")
        async with aiohttp.ClientSession() as http, http.get(url, headers={"Host": "evil.test"}) as response:
            statuses.append(response.status)

    # The command serves for as long as its local controller runs.
    monkeypatch.setattr(dashboard, "_connect", AsyncMock(return_value=(None, SimpleNamespace(run=send_request))))
    assert run_cli("dashboard", "--no-browser").code == 0
    assert statuses == [HTTPStatus.FORBIDDEN]
