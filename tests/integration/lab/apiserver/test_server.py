import stat
from pathlib import Path

import aiohttp
import pytest
import yaml

from lab.apiserver.server import LabServer, write_kubeconfig
from tests.integration.lab.apiserver.client import Client
from tests.support.lab.objects import CONFIG_MAP_PATH, HPA_PATH, HPAS, POD_PATH, config_map, hpa, pod


def test_kubeconfig_replaces_file_and_is_private(tmp_path: Path) -> None:
    path = tmp_path / "kubeconfig"
    path.write_text("an older file")
    write_kubeconfig(path, "http://127.0.0.1:6443", "team")
    document = yaml.safe_load(path.read_text())
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert document["clusters"][0]["cluster"] == {"server": "http://127.0.0.1:6443"}
    assert document["users"][0]["user"] == {}
    assert document["contexts"][0]["context"]["namespace"] == "team"


async def test_requests_and_responses_are_counted(lab: LabServer, client: Client) -> None:
    await client.request("POST", HPA_PATH, hpa())
    await client.request("GET", CONFIG_MAP_PATH + "/gone")
    async with client.watch(HPA_PATH) as events:
        await events.next()
        assert lab.requests == {HPAS: 2, "configmaps": 1}
        assert lab.responses == {201: 1, 404: 1}


async def test_restart_resets_connections_and_keeps_objects(lab: LabServer, client: Client) -> None:
    created = lab.cluster.create(HPAS, hpa())
    url = lab.url
    async with client.watch(HPA_PATH) as events:
        await events.next()
        await lab.restart()
        with pytest.raises(aiohttp.ClientError):
            await events.next()
    assert lab.url == url
    result = await client.get(HPA_PATH + "/web")
    assert result == created
    async with client.watch(HPA_PATH, resourceVersion=created["metadata"]["resourceVersion"]) as events:
        lab.cluster.create(HPAS, hpa("more"))
        assert (await events.next())["object"]["metadata"]["name"] == "more"


async def test_stopped_server_rejects_connections(lab: LabServer, client: Client) -> None:
    await lab.stop()
    with pytest.raises(aiohttp.ClientConnectorError):
        await client.request("GET", HPA_PATH)
    await lab.stop()
    await lab.start()
    assert (await client.request("GET", HPA_PATH)).status == 200
    with pytest.raises(RuntimeError, match="already listening"):
        await lab.start()


async def test_body_size_is_limited(client: Client) -> None:
    large = config_map("a")
    large["data"] = {"key": "x" * (4 * 1024 * 1024)}
    assert (await client.request("POST", CONFIG_MAP_PATH, large)).status == 413


async def test_field_validation_modes(client: Client) -> None:
    invalid = hpa(maxReplica=3)
    warned = await client.request("POST", HPA_PATH, invalid)
    assert warned.headers["Warning"] == '299 - "unknown field \\"spec.maxReplica\\""'
    strict = await client.request("POST", HPA_PATH, invalid, parameters={"fieldValidation": "Strict"})
    assert (strict.status, "spec.maxReplica" in strict.body["message"]) == (400, True)
    ignored = await client.request(
        "POST", HPA_PATH, hpa("other", maxReplica=3), parameters={"fieldValidation": "Ignore"}
    )
    assert (ignored.status, "Warning" in ignored.headers) == (201, False)


async def test_name_must_match_path(client: Client) -> None:
    await client.request("POST", CONFIG_MAP_PATH, config_map("a"))
    assert (await client.request("PUT", CONFIG_MAP_PATH + "/a", config_map("b"))).status == 400
    assert (await client.request("PUT", CONFIG_MAP_PATH + "/a", {"data": {}})).status == 400
    elsewhere = config_map("a", namespace="kube-system")
    assert (await client.request("PUT", CONFIG_MAP_PATH + "/a", elsewhere)).status == 400
    assert (await client.request("PUT", CONFIG_MAP_PATH + "/gone", config_map("gone"))).status == 404


async def test_delete_options_from_body_or_query(lab: LabServer, client: Client) -> None:
    running = pod("a")
    running["spec"]["nodeName"] = "node-1"
    lab.cluster.create("pods", running)
    options = {"kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": 90}
    response = await client.request("DELETE", POD_PATH + "/a", options)
    assert response.body["metadata"]["deletionGracePeriodSeconds"] == 90
    response = await client.request("DELETE", POD_PATH + "/a", parameters={"gracePeriodSeconds": 0})
    assert (response.status, lab.cluster.peek("pods", "a")) == (200, None)


async def test_handler_exception_becomes_500(lab: LabServer, client: Client, caplog: pytest.LogCaptureFixture) -> None:
    # Bypass validation to store an object that the table printer cannot handle.
    resource = lab.cluster.registry.get(HPAS)
    lab.cluster.backend.store.put(resource, {"metadata": {"name": "broken", "namespace": "default", "uid": "1"}})
    accept = {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
    response = await client.request("GET", HPA_PATH, headers=accept)
    assert (response.status, response.body["reason"]) == (500, "InternalError")
    assert lab.responses[500] == 1
    assert "lab request failed" in caplog.text


@pytest.mark.parametrize(
    ("content_type", "body", "status"),
    [
        ("application/yaml", b"metadata: {name: a}", 415),
        ("application/vnd.kubernetes.protobuf", b"k8s", 415),
        ("application/json", b"{", 400),
        ("application/json", b"[]", 400),
    ],
)
async def test_body_must_be_json_object(client: Client, content_type: str, body: bytes, status: int) -> None:
    assert (await client.request("POST", CONFIG_MAP_PATH, body, {"Content-Type": content_type})).status == status


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "?dryRun=All", config_map("b")),
        ("PUT", "/a?dryRun=All", config_map("a", labels={"new": "label"})),
        ("DELETE", "/a", {"dryRun": ["All"]}),
        ("DELETE", "/a", {"propagationPolicy": "Orphan"}),
        ("DELETE", "/a?propagationPolicy=Foreground", None),
        ("DELETE", "/a", {"orphanDependents": True}),
        ("DELETE", "/a", {"gracePeriodSeconds": "soon"}),
    ],
)
async def test_unsupported_option_changes_nothing(
    lab: LabServer, client: Client, method: str, path: str, body: object
) -> None:
    created = lab.cluster.create("configmaps", config_map("a"))
    assert (await client.request(method, CONFIG_MAP_PATH + path, body)).status == 400
    assert lab.cluster.list("configmaps") == [created]


async def test_delete_checks_preconditions(lab: LabServer, client: Client) -> None:
    metadata = lab.cluster.create("configmaps", config_map("a"))["metadata"]
    current = {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"]}
    for preconditions, status in (({"uid": "another"}, 409), ({"resourceVersion": "1"}, 409), (current, 200)):
        response = await client.request("DELETE", CONFIG_MAP_PATH + "/a", {"preconditions": preconditions})
        assert response.status == status
