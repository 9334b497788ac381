"""Run KWOK, for the tests that need a kubelet's resource metrics or its real streaming code.

KWOK needs Go. Other tests use `run_kubelet`, which reads the same pod annotations.
"""

from __future__ import annotations

import json
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any, Self

from tests.support.cluster.api_client import CONNECTION_ERRORS, ApiError
from tests.support.cluster.kwok_stages import METRICS_PATH, USES_CPU, documents, metrics_path
from tests.support.cluster.programs import find_program
from tests.support.cluster.server_process import ServerError, ServerProcess, reserve_port
from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping, Sequence

    from tests.support.cluster.control_plane import ControlPlane

_NODES = "/api/v1/nodes"
_LABEL = "e2e.example.com/played-by"
_READY_TIMEOUT_S = 30.0


class Kwok:
    """A KWOK process that manages `nodes` and serves their kubelet API on `port`."""

    def __init__(self, plane: ControlPlane, process: ServerProcess, nodes: tuple[str, ...], port: int) -> None:
        self.process = process
        self.nodes = nodes
        self.port = port
        self._admin = plane.admin

    @classmethod
    @asynccontextmanager
    async def start(
        cls, plane: ControlPlane, nodes: int = 1, extra_config: Sequence[Mapping[str, Any]] = ()
    ) -> AsyncIterator[Self]:
        """Start KWOK and wait until the nodes `node-0`, `node-1`, ... are ready.

        `extra_config` is appended to the configuration in kwok_stages.py. Use at most one KWOK per control plane.
        """
        names = tuple(f"node-{index}" for index in range(nodes))
        # KWOK does not set SO_REUSEPORT, so release the port first.
        with reserve_port() as holder:
            port = int(holder.getsockname()[1])
        home = plane.files.state / "kwok"
        home.mkdir(mode=0o700)
        # KWOK 0.8.0 can crash at startup with "concurrent map writes". That race needs two threads.
        environment = {"HOME": str(home), "KWOK_WORKDIR": str(home), "GOMAXPROCS": "1"}
        process = ServerProcess("kwok", _command(plane, port, extra_config), plane.files.logs / "kwok.log", environment)
        kwok = cls(plane, process, names, port)
        process.start()
        try:
            for name in names:
                await plane.admin.create(_NODES, _node(name))
            await kwok._wait_ready()
            yield kwok
        finally:
            await process.stop()

    async def set_cpu_usage(self, amount: str, node: str = "node-0") -> None:
        """Set the default CPU usage per container on a node, such as `150m`."""
        await self._admin.patch(f"{_NODES}/{node}", {"metadata": {"annotations": {USES_CPU: amount}}})

    async def _wait_ready(self) -> None:
        async def all_ready() -> bool:
            self.process.check()
            listed = (await self._admin.get(_NODES, {"labelSelector": f"{_LABEL}=kwok"}))["items"]
            return {node["metadata"]["name"] for node in listed if _is_ready(node)} == set(self.nodes)

        try:
            await wait_until(
                all_ready,
                f"nodes {', '.join(self.nodes)} to be ready",
                timeout_s=_READY_TIMEOUT_S,
                ignoring=(ApiError, *CONNECTION_ERRORS),
            )
        except TimeoutError as error:
            raise ServerError(f"{error}; {self.process.last_lines()}") from None


def _command(plane: ControlPlane, port: int, extra_config: Sequence[Mapping[str, Any]]) -> list[str]:
    configuration = plane.files.state / "kwok" / "stages.yaml"
    configuration.write_text("\n---\n".join((documents(), *map(json.dumps, extra_config))))
    serving = plane.files.authority.issue_server("kwok", [])
    flags = {
        "kubeconfig": plane.kubeconfig_for("kwok", ["system:masters"]),
        "config": configuration,
        "manage-nodes-with-label-selector": f"{_LABEL}=kwok",
        "node-ip": "127.0.0.1",
        "node-port": port,
        "server-address": f"127.0.0.1:{port}",
        "tls-cert-file": serving.certificate,
        "tls-private-key-file": serving.key,
        # No node lifecycle controller runs, so heartbeats are unnecessary.
        "node-lease-duration-seconds": 0,
    }
    return [str(find_program("kwok")), *(f"--{name}={value}" for name, value in flags.items())]


def _node(name: str) -> dict[str, Any]:
    metadata = {"name": name, "labels": {_LABEL: "kwok"}, "annotations": {METRICS_PATH: metrics_path(name)}}
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata}


def _is_ready(node: Mapping[str, Any]) -> bool:
    conditions = node.get("status", {}).get("conditions", ())
    return any(item["type"] == "Ready" and item["status"] == "True" for item in conditions)
