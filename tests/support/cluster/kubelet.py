"""Simulate one node's kubelet: the lifecycle of its pods, and port forwarding.

Unless a test runs `real_scheduler`, pod templates must set `nodeName` (see `on_node`).
"""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Mapping
from functools import partial
from http import HTTPStatus
from typing import Any

from aiohttp import web

from tests.support.cluster.api_client import CONNECTION_ERRORS, ApiClient, ApiError
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.pods import is_ready, running_status
from tests.support.cluster.programs import find_program
from tests.support.cluster.server_process import ServerProcess

NODE = "node-0"

READY_AFTER = "e2e.example.com/ready-after"
"""The pod annotation with the seconds between Running and Ready, such as `2s`. Defaults to 0."""

READY = "e2e.example.com/ready"
"""The pod annotation that makes a pod unready if it is `false`."""

_NODES = "/api/v1/nodes"
_RETRY_S = 0.2
_DATA_CHANNEL = b"\x00"
_ERROR_CHANNEL = b"\x01"


def on_node(manifest: Mapping[str, Any], annotations: Mapping[str, str], node: str = NODE) -> dict[str, Any]:
    """Return the workload with its pods annotated and bound to a node."""
    template = manifest["spec"]["template"]
    metadata = {**template["metadata"], "annotations": dict(annotations)}
    included = {**template, "metadata": metadata, "spec": {**template["spec"], "nodeName": node}}
    return {**manifest, "spec": {**manifest["spec"], "template": included}}


async def roll_out(admin: ApiClient, path: str, annotations: Mapping[str, str | None]) -> None:
    """Start a rollout by patching the pod template's annotations. None removes an annotation."""
    await admin.patch(path, {"spec": {"template": {"metadata": {"annotations": dict(annotations)}}}})


@contextlib.asynccontextmanager
async def run_kubelet(plane: ControlPlane) -> AsyncIterator[None]:
    """Register `NODE`, and start and remove its pods until the context exits. Ports are forwarded to `podIP`."""
    application = web.Application()
    application.router.add_get("/portForward/{namespace}/{pod}", partial(_forward_port, plane.admin))
    runner = web.AppRunner(application, shutdown_timeout=0.1)
    await runner.setup()
    serving = plane.files.authority.issue_server("kubelet", [])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(serving.certificate, serving.key)
    syncing = asyncio.create_task(_sync_pods(plane.admin))
    try:
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
        await plane.admin.create(_NODES, _build_node(runner.addresses[0][1]))
        yield
    finally:
        syncing.cancel()
        await runner.cleanup()
        with contextlib.suppress(asyncio.CancelledError):
            await syncing


@contextlib.asynccontextmanager
async def real_scheduler(plane: ControlPlane) -> AsyncIterator[None]:
    """Run kube-scheduler, without leader election and without its own server. Start it after the nodes exist."""
    # Admission taints each new node as not ready, and no node lifecycle controller runs to remove that taint.
    for node in (await plane.admin.get(_NODES))["items"]:
        await plane.admin.patch(f"{_NODES}/{node['metadata']['name']}", {"spec": {"taints": None}})
    kubeconfig = plane.kubeconfig_for("system:kube-scheduler")
    flags = [f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0"]
    command = [str(find_program("kube-scheduler")), *flags]
    process = ServerProcess("kube-scheduler", command, plane.files.logs / "kube-scheduler.log")
    process.start()
    try:
        yield
        process.check()
    finally:
        await process.stop()


def _build_node(port: int) -> dict[str, Any]:
    capacity = {"cpu": "1k", "memory": "1Ti", "pods": "10k"}
    status = {
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
        "allocatable": capacity,
        "capacity": capacity,
        "conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady"}],
    }
    return {"metadata": {"name": NODE}, "status": status}


async def _sync_pods(admin: ApiClient) -> None:
    """Start a pod's next transition after each of its changes, until canceled."""
    async with asyncio.TaskGroup() as group:
        while True:
            watch = admin.watch("/api/v1/pods", {"fieldSelector": f"spec.nodeName={NODE}"})
            # A test may restart the API server. The next watch starts with every pod.
            with contextlib.suppress(ApiError, *CONNECTION_ERRORS):
                async with contextlib.aclosing(watch) as events:
                    async for event in events:
                        if event["type"] != "DELETED":
                            group.create_task(_sync_pod(admin, event["object"]))
            await asyncio.sleep(_RETRY_S)


async def _sync_pod(admin: ApiClient, pod: Mapping[str, Any]) -> None:
    try:
        with contextlib.suppress(*CONNECTION_ERRORS):
            await _advance_pod(admin, pod)
    except ApiError as error:
        is_superseded = error.status in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT)
        if not is_superseded:
            raise


async def _advance_pod(admin: ApiClient, pod: Mapping[str, Any]) -> None:
    """Make one transition. The write fails with a conflict if the pod has changed since."""
    metadata = pod["metadata"]
    path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
    version = {"resourceVersion": metadata["resourceVersion"]}
    annotations = metadata.get("annotations", {})
    passes_probe = annotations.get(READY) != "false"
    if "deletionTimestamp" in metadata:
        await admin.delete(path, body={"gracePeriodSeconds": 0, "preconditions": version})
    elif pod["status"]["phase"] == "Pending":
        await admin.patch(f"{path}/status", {"metadata": version, "status": running_status(pod, ready=False)})
    elif pod["status"]["phase"] == "Running" and is_ready(pod) != passes_probe:
        if passes_probe:
            await asyncio.sleep(float(annotations.get(READY_AFTER, "0s").removesuffix("s")))
        status = running_status(pod, ready=passes_probe)
        del status["startTime"]
        await admin.patch(f"{path}/status", {"metadata": version, "status": status})


async def _forward_port(admin: ApiClient, request: web.Request) -> web.WebSocketResponse:
    """Serve the `v4.channel.k8s.io` protocol. test_port_forward.py checks the client with the kubelet's real code."""
    socket = web.WebSocketResponse(protocols=["v4.channel.k8s.io"])
    await socket.prepare(request)
    port = int(request.query["port"])
    for channel in (_DATA_CHANNEL, _ERROR_CHANNEL):
        await socket.send_bytes(channel + port.to_bytes(2, "little"))
    pod = await admin.get("/api/v1/namespaces/{namespace}/pods/{pod}".format_map(request.match_info))
    try:
        reader, writer = await asyncio.open_connection(pod["status"]["podIP"], port)
    except (KeyError, OSError):
        await socket.send_bytes(_ERROR_CHANNEL + f"error forwarding port {port}: connection refused".encode())
        return socket
    async with asyncio.TaskGroup() as group:
        group.create_task(_copy_to_socket(reader, socket))
        with contextlib.closing(writer):
            async for message in socket:
                writer.write(message.data.removeprefix(_DATA_CHANNEL))
    return socket


async def _copy_to_socket(reader: asyncio.StreamReader, socket: web.WebSocketResponse) -> None:
    with contextlib.suppress(ConnectionError):
        while data := await reader.read(65536):
            await socket.send_bytes(_DATA_CHANNEL + data)
    await socket.close()
