"""The API contract for lists."""

from tests.integration.contract.api_server import Api
from tests.integration.contract.objects import config_map, config_maps, hpa, hpas


async def test_pages_are_consistent_despite_writes(api: Api, namespace: str) -> None:
    names = [f"item-{index}" for index in range(7)]
    for name in names:
        await api.create(config_maps(namespace), config_map(name))
    first = await api.get(config_maps(namespace), limit=3)
    await api.create(config_maps(namespace), config_map("item-00-late"))
    await api.request("DELETE", config_maps(namespace, "item-5"))
    second = await api.get(config_maps(namespace), limit=3, **{"continue": first["metadata"]["continue"]})
    third = await api.get(config_maps(namespace), limit=3, **{"continue": second["metadata"]["continue"]})
    pages = [first, second, third]
    assert [item["metadata"]["name"] for page in pages for item in page["items"]] == names
    assert len({page["metadata"]["resourceVersion"] for page in pages}) == 1
    assert [page["metadata"].get("remainingItemCount") for page in pages] == [4, 1, None]
    assert not third["metadata"].get("continue")


async def test_selector_omits_remaining_item_count(api: Api, namespace: str) -> None:
    for index in range(4):
        await api.create(config_maps(namespace), config_map(f"item-{index}", parity=str(index % 2)))
    page = await api.get(config_maps(namespace), limit=1, labelSelector="parity=0")
    assert [item["metadata"]["name"] for item in page["items"]] == ["item-0"]
    assert "remainingItemCount" not in page["metadata"]
    assert page["metadata"]["continue"]


async def test_list_without_version_includes_all_writes(api: Api, namespace: str) -> None:
    for index in range(5):
        created = await api.create(config_maps(namespace), config_map(f"item-{index}"))
        listed = await api.get(config_maps(namespace))
        assert len(listed["items"]) == index + 1
        version = int(listed["metadata"]["resourceVersion"])
        assert version >= int(created["metadata"]["resourceVersion"])


async def test_not_older_than_includes_write(api: Api, namespace: str) -> None:
    created = await api.create(config_maps(namespace), config_map("item"))
    listed = await api.get(
        config_maps(namespace),
        resourceVersion=created["metadata"]["resourceVersion"],
        resourceVersionMatch="NotOlderThan",
    )
    assert [item["metadata"]["name"] for item in listed["items"]] == ["item"]


async def test_exact_version_returns_past_state(api: Api, namespace: str) -> None:
    first = await api.create(config_maps(namespace), config_map("first"))
    await api.create(config_maps(namespace), config_map("second"))
    version = first["metadata"]["resourceVersion"]
    listed = await api.get(config_maps(namespace), resourceVersion=version, resourceVersionMatch="Exact")
    assert [item["metadata"]["name"] for item in listed["items"]] == ["first"]
    assert listed["metadata"]["resourceVersion"] == version


async def test_builtin_list_items_omit_kind(api: Api, namespace: str) -> None:
    await api.create(hpas(namespace), hpa("web"))
    listed = await api.get(hpas(namespace))
    assert (listed["kind"], listed["apiVersion"]) == ("HorizontalPodAutoscalerList", "autoscaling/v2")
    assert listed["items"]
    for item in listed["items"]:
        assert "kind" not in item
        assert "apiVersion" not in item


async def test_empty_list_has_items_field(api: Api, namespace: str) -> None:
    assert (await api.get(hpas(namespace)))["items"] == []


async def test_version_zero_ignores_the_limit(api: Api, namespace: str) -> None:
    for index in range(3):
        await api.create(config_maps(namespace), config_map(f"item-{index}"))
    version = (await api.get(config_maps(namespace)))["metadata"]["resourceVersion"]
    # Version 0 is served from a cache that may lag. This request waits for the cache to catch up.
    await api.get(config_maps(namespace), resourceVersion=version, resourceVersionMatch="NotOlderThan")
    listed = await api.get(config_maps(namespace), resourceVersion="0", limit=1)
    assert len(listed["items"]) == 3
    assert not listed["metadata"].get("continue")


async def test_future_version_is_rejected(api: Api, namespace: str) -> None:
    response = await api.request("GET", config_maps(namespace), parameters={"resourceVersion": 2**53})
    assert (response.status, response.body["reason"]) == (504, "Timeout")
    assert response.body["details"]["causes"][0]["reason"] == "ResourceVersionTooLarge"


async def test_label_selectors(api: Api, namespace: str) -> None:
    for name, tier in (("a", "web"), ("b", "db"), ("c", "")):
        labels = {"tier": tier} if tier else {}
        await api.create(config_maps(namespace), config_map(name, **labels))
    expected = {
        "tier in (web,db)": ["a", "b"],
        "tier notin (web)": ["b", "c"],
        "tier": ["a", "b"],
        "!tier": ["c"],
        "tier!=db": ["a", "c"],
        "tier=db": ["b"],
        "": ["a", "b", "c"],
    }
    for selector, names in expected.items():
        listed = await api.get(config_maps(namespace), labelSelector=selector)
        assert [item["metadata"]["name"] for item in listed["items"]] == names, selector


async def test_malformed_selector_is_bad_request(api: Api, namespace: str) -> None:
    response = await api.request("GET", config_maps(namespace), parameters={"labelSelector": "a===b"})
    assert (response.status, response.body["reason"]) == (400, "BadRequest")
