"""Checkpoint ConfigMaps on the lab's API server."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from controller.checkpoint.store import ConfigMapStore, StoredChunk
from controller.kube.config import load
from controller.kube.errors import Conflict, NotFound
from controller.kube.rest.client import RestClient
from controller.kube.rest.connection import Connection
from lab.apiserver.server import LabServer, write_kubeconfig
from tests.support.kube_clients import FakeLeadership, LoopClock, Recorder, half

BODY = bytes(range(256))


@asynccontextmanager
async def store(lab: LabServer, directory: Path) -> AsyncIterator[ConfigMapStore]:
    path = directory / "kubeconfig"
    write_kubeconfig(path, lab.url)
    connection = Connection(load(str(path), environment={}), LoopClock())
    client = RestClient(
        connection,
        leadership=FakeLeadership(),
        random=half,
        observer=Recorder().observe,
    )
    try:
        yield ConfigMapStore(client, "default", "hpa-controller")
    finally:
        await connection.close()


def stored(lab: LabServer) -> dict[str, Any]:
    return dict(lab.cluster.get("configmaps", "hpa-controller-history-3", "default"))


async def test_save_requires_the_current_resource_version(tmp_path: Path) -> None:
    async with LabServer() as lab, store(lab, tmp_path) as histories:
        assert await histories.load(3) == StoredChunk(None, "")
        first = await histories.save(3, BODY, "")
        assert await histories.load(3) == StoredChunk(BODY, first)
        with pytest.raises(Conflict):
            await histories.save(3, BODY, "")
        second = await histories.save(3, b"more", first)
        assert second != first
        with pytest.raises(Conflict):
            await histories.save(3, BODY, first)
        assert await histories.load(3) == StoredChunk(b"more", second)


async def test_save_preserves_foreign_labels_and_keys(tmp_path: Path) -> None:
    async with LabServer() as lab, store(lab, tmp_path) as histories:
        await histories.save(3, BODY, "")
        found = stored(lab)
        assert "--keep-history" in found["data"]["about"]
        found["metadata"]["labels"]["team"] = "platform"
        found["binaryData"]["theirs"] = "AAAA"
        lab.cluster.update("configmaps", found)
        version = (await histories.load(3)).version
        await histories.save(3, b"more", version)
        updated = stored(lab)
        assert updated["metadata"]["labels"]["team"] == "platform"
        assert updated["binaryData"]["theirs"] == "AAAA"


async def test_save_of_deleted_config_map_raises_not_found(tmp_path: Path) -> None:
    async with LabServer() as lab, store(lab, tmp_path) as histories:
        version = await histories.save(3, BODY, "")
        lab.cluster.delete("configmaps", "hpa-controller-history-3", "default")
        with pytest.raises(NotFound):
            await histories.save(3, BODY, version)


async def test_config_map_without_history_key_has_no_body(tmp_path: Path) -> None:
    async with LabServer() as lab, store(lab, tmp_path) as histories:
        lab.cluster.create("configmaps", {"metadata": {"name": "hpa-controller-history-3"}, "data": {"a": "b"}})
        found = await histories.load(3)
        assert found.body is None
        assert found.version
