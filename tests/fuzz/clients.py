"""A client of an API server as the controller has one."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from controller.kube.config import load
from controller.kube.leaderelection.elector import AlwaysLeading
from controller.kube.rest.client import RestClient
from controller.kube.rest.connection import Connection
from controller.lab.apiserver.kubeconfig import write_kubeconfig
from controller.util.clock import SystemClock


@asynccontextmanager
async def connected(url: str, folder: Path) -> AsyncIterator[RestClient]:
    """The client within the block; its kubeconfig is written to the folder."""
    kubeconfig = folder / "kubeconfig"
    write_kubeconfig(kubeconfig, url=url, namespace="default", authority=None, token=None)
    connection = Connection(load(str(kubeconfig), environment={}), SystemClock())
    try:
        yield RestClient(
            connection,
            leadership=AlwaysLeading(),
            random=lambda: 0.0,
            answered=lambda *_: None,
        )
    finally:
        await connection.close()
