from typing import Any

import pytest

from lab.apiserver.errors import StatusError
from lab.apiserver.patches import JSON_PATCH, MERGE_PATCH, STRATEGIC_PATCH, apply_patch
from tests.integration.lab.apiserver.client import Client
from tests.support.lab.objects import CONFIG_MAP_PATH, DEPLOYMENT_PATH, config_map, deployment

DOCUMENT: dict[str, Any] = {"a": {"b": [1, 2, 3], "c/d": "x", "~": 0}}


@pytest.mark.parametrize(
    ("operation", "expected"),
    [
        ({"op": "add", "path": "/a/n", "value": 1}, {"a": {**DOCUMENT["a"], "n": 1}}),
        ({"op": "replace", "path": "/a/c~1d", "value": "y"}, {"a": {**DOCUMENT["a"], "c/d": "y"}}),
    ],
)
def test_json_patch_operations(operation: dict[str, Any], expected: dict[str, Any]) -> None:
    assert apply_patch(DOCUMENT, [operation], JSON_PATCH) == expected


@pytest.mark.parametrize(
    ("operations", "code"),
    [
        ("no list", 400),
        ([{"op": "replace", "path": "", "value": []}], 400),
        ([{"op": "test", "path": "/a/b", "value": []}], 422),
        ([{"op": "remove", "path": "/nothing"}], 422),
        ([{"op": "replace", "path": "/nothing", "value": 1}], 422),
        ([{"op": "add", "path": "/a/b/9", "value": 1}], 422),
        ([{"op": "add", "path": "no pointer", "value": 1}], 422),
        ([{"op": "add", "path": "/a"}], 422),
    ],
)
def test_invalid_json_patch_is_rejected(operations: object, code: int) -> None:
    with pytest.raises(StatusError) as caught:
        apply_patch(DOCUMENT, operations, JSON_PATCH)
    assert caught.value.code == code


def test_patches_do_not_modify_original() -> None:
    before = str(DOCUMENT)
    apply_patch(DOCUMENT, [{"op": "remove", "path": "/a/b"}], JSON_PATCH)
    apply_patch(DOCUMENT, {"a": {"b": None}}, MERGE_PATCH)
    apply_patch(DOCUMENT, {"a": {"b": None}}, STRATEGIC_PATCH)
    assert str(DOCUMENT) == before


def test_merge_patch_merges_objects_and_replaces_lists() -> None:
    assert apply_patch(DOCUMENT, {"a": {"b": [9], "~": None}, "n": {"x": {"y": None, "z": 1}}}, MERGE_PATCH) == {
        "a": {"b": [9], "c/d": "x"},
        "n": {"x": {"z": 1}},
    }


APP = {"name": "app", "image": "app:1", "ports": [{"containerPort": 80}, {"containerPort": 81}]}
SIDE = {"name": "side", "image": "side:1"}
NEW = {"name": "new", "image": "new:1"}


@pytest.mark.parametrize(
    ("patch", "expected"),
    [
        ({"containers": [{"name": "app", "image": "app:2"}]}, [APP | {"image": "app:2"}, SIDE]),
        ({"containers": [NEW | {"tty": None}]}, [APP, SIDE, NEW]),
        ({"containers": [{"name": "app", "$patch": "delete"}]}, [SIDE]),
        ({"containers": [NEW], "$setElementOrder/containers": [{"name": "new"}, {"name": "side"}]}, [NEW, SIDE, APP]),
        ({"$setElementOrder/containers": [{"name": "side"}, {"name": "app"}]}, [SIDE, APP]),
        ({"containers": [{"name": "app", "$retainKeys": ["name"]}]}, [{"name": "app"}, SIDE]),
        (
            {"containers": [{"name": "app", "ports": [{"containerPort": 9}]}]},
            [APP | {"ports": [{"containerPort": 9}]}, SIDE],
        ),
        (
            {
                "containers": [
                    {
                        "name": "app",
                        "$setElementOrder/ports": [{"containerPort": 81}],
                        "ports": [{"containerPort": 80, "$patch": "delete"}],
                    }
                ]
            },
            [APP | {"ports": [{"containerPort": 81}]}, SIDE],
        ),
    ],
)
def test_strategic_patch_merges_lists_by_key(patch: dict[str, Any], expected: list[Any]) -> None:
    assert apply_patch({"containers": [APP, SIDE]}, patch, STRATEGIC_PATCH) == {"containers": expected}


@pytest.mark.parametrize(
    ("patch", "message"),
    [
        ({"spec": {"$patch": "replace"}}, "directive"),
        ({"containers": [{"name": "app", "$patch": "replace"}]}, "directive"),
        ({"volumes": [{"name": "data", "$patch": "delete"}]}, "directive"),
        ({"$deleteFromPrimitiveList/finalizers": ["a/1"]}, "directive"),
        ({"$setElementOrder/finalizers": ["a/1", "b/2"], "finalizers": ["b/2"]}, "directive"),
        ({"conditions": [{"status": "True"}]}, "merge key 'type'"),
    ],
)
def test_unsupported_strategic_patch_is_rejected(patch: dict[str, Any], message: str) -> None:
    with pytest.raises(StatusError, match=message):
        apply_patch({"containers": [APP]}, patch, STRATEGIC_PATCH)


async def test_patches_over_http(client: Client) -> None:
    await client.request("POST", DEPLOYMENT_PATH, deployment())
    path = DEPLOYMENT_PATH + "/web"
    response = await client.patch(path, {"metadata": {"labels": {"a": "b"}}}, "merge-patch+json")
    assert response.body["metadata"]["labels"] == {"a": "b"}
    version = response.body["metadata"]["resourceVersion"]
    container = {"spec": {"template": {"spec": {"containers": [{"name": "app", "image": "app:2"}]}}}}
    response = await client.patch(path, container, "strategic-merge-patch+json")
    assert response.body["spec"]["template"]["spec"]["containers"][0]["image"] == "app:2"
    stale = {"metadata": {"resourceVersion": version}, "spec": {"replicas": 9}}
    assert (await client.patch(path, stale, "merge-patch+json")).status == 409
    operations = [{"op": "replace", "path": "/spec/replicas", "value": 3}]
    assert (await client.patch(path, operations, "json-patch+json")).body["spec"]["replicas"] == 3
    assert (await client.patch(path, {}, "odd-patch+json")).status == 415
    assert (await client.patch(path, [], "merge-patch+json")).status == 400
    assert (await client.patch(path, b"{", "merge-patch+json")).status == 400
    assert (await client.patch(DEPLOYMENT_PATH + "/gone", {}, "merge-patch+json")).status == 404
    assert (await client.patch(path, {"metadata": {"name": "x"}}, "merge-patch+json")).status == 400


async def test_server_side_apply_is_rejected_with_hint(client: Client) -> None:
    response = await client.patch(CONFIG_MAP_PATH + "/a", config_map("a"), "apply-patch+yaml", fieldManager="kubectl")
    assert response.status == 400
    assert "--server-side" in response.body["message"]
