"""The API contract for checkpoints in ConfigMaps."""

from tests.integration.contract.api_server import MERGE_PATCH, Api
from tests.integration.contract.objects import config_maps

HISTORY = "AAECAwQF"


async def test_merge_patch_checks_resource_version(api: Api, namespace: str) -> None:
    path = config_maps(namespace, "history")
    labels = {"team": "platform"}
    created = await api.create(
        config_maps(namespace),
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "history", "labels": labels},
            "binaryData": {"history": HISTORY},
        },
    )
    assert created["binaryData"] == {"history": HISTORY}
    version = created["metadata"]["resourceVersion"]
    change = {"metadata": {"resourceVersion": version}, "binaryData": {"history": "BgcI"}}
    changed = (await api.request("PATCH", path, change, content_type=MERGE_PATCH)).body
    assert changed["metadata"]["labels"] == labels
    assert changed["binaryData"] == {"history": "BgcI"}
    assert changed["metadata"]["resourceVersion"] != version
    late = {"metadata": {"resourceVersion": version}, "binaryData": {"history": HISTORY}}
    response = await api.request("PATCH", path, late, content_type=MERGE_PATCH)
    assert (response.status, response.body["reason"]) == (409, "Conflict")
    assert (await api.get(path))["binaryData"] == {"history": "BgcI"}
