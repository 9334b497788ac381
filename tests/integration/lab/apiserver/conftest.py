from collections.abc import AsyncIterator

import aiohttp
import pytest

from lab.apiserver.server import LabServer
from tests.integration.lab.apiserver.client import Client


@pytest.fixture
async def lab() -> AsyncIterator[LabServer]:
    async with LabServer() as server:
        yield server


@pytest.fixture
async def client(lab: LabServer) -> AsyncIterator[Client]:
    async with aiohttp.ClientSession() as session:
        yield Client(lab.url, session)
