"""Parsing and enforcement of the modes ConfigMap."""

import asyncio
from typing import Any

import pytest
from structlog.testing import capture_logs

from controller.reconciler.modes import MODES, WARNING_INTERVAL_S, Modes, ModeStore, decode_modes, parse_modes
from tests.support.control_loop.fixture import ControllerFixture
from tests.support.control_loop.foreign import build_overloaded
from tests.support.control_loop.objects import relist


@pytest.mark.parametrize(
    ("data", "shop", "bank"),
    [
        ({}, "write", "write"),
        ({"mode": "shadow"}, "shadow", "shadow"),
        ({"mode": "shadow", "mode.shop": "write"}, "write", "shadow"),
        ({"mode.shop": "freeze"}, "freeze", "write"),
        ({"mode": "freeze", "mode.shop": "write"}, "freeze", "freeze"),
        ({"mode": " write\n", "mode.bank": "shadow", "another": "thing"}, "write", "shadow"),
        ({"mode": "wirte"}, "freeze", "freeze"),
        ({"mode": ""}, "freeze", "freeze"),
        ({"mode.shop": "WRITE"}, "freeze", "write"),
    ],
)
def test_mode_for_namespace(data: dict[str, str], shop: str, bank: str) -> None:
    modes = parse_modes(data)
    assert (modes.get_mode("shop"), modes.get_mode("bank")) == (shop, bank)
    assert bool(modes.problems) == any(
        text.strip() not in MODES for key, text in data.items() if key.startswith("mode")
    )


@pytest.mark.parametrize("name", ["", "Shop", "shop.", "shop/web"])
def test_invalid_namespace_freezes_all_namespaces(name: str) -> None:
    for data in ({f"mode.{name}": "freeze", "mode": "write"}, {"mode": "write", f"mode.{name}": "write"}):
        modes = parse_modes(data)
        assert f"mode.{name}:" in modes.problems[""]
        assert modes.get_mode("shop") == "freeze"
        assert modes.frozen == ("all namespaces",)


def set_modes(fixture: ControllerFixture, **data: str) -> None:
    fixture.modes.put(parse_modes({key.replace("_", "."): text for key, text in data.items()}))


@pytest.mark.looptime
@pytest.mark.parametrize(("mode", "reason"), [("freeze", "frozen"), ("shadow", "shadow")])
async def test_mode_blocks_writes_until_promoted(mode: str, reason: str) -> None:
    fixture = build_overloaded()
    set_modes(fixture, mode_shop=mode)
    await fixture.sync()
    await fixture.sync_periods(2)
    assert fixture.take_writes() == []
    blocked = fixture.records[-1].blocked
    assert blocked is not None
    assert blocked.reason == reason
    assert ("unfreeze" if mode == "freeze" else "--set write") in blocked.message
    set_modes(fixture, mode="write")
    await fixture.sync_periods(1)
    assert fixture.take_writes() == ["scale 4", "event SuccessfulRescale", "status 2→4"]


@pytest.mark.looptime
async def test_freeze_does_not_affect_other_namespaces() -> None:
    fixture = build_overloaded()
    set_modes(fixture, mode_bank="freeze")
    await fixture.sync()
    assert fixture.scales.replicas("shop", "web") == 4


def test_writes_are_blocked_until_first_list() -> None:
    store = ModeStore(None)
    assert store.block_reason("shop") is not None
    assert str(store.get_health_notes()[0]).startswith("[!]modes: ")
    relist(store, [])
    assert store.block_reason("shop") is None


def test_deleted_configmap_enables_writes() -> None:
    store = ModeStore(None)
    frozen = parse_modes({"mode": "freeze"})
    relist(store, [frozen])
    assert store.block_reason("shop") is not None
    store.remove("kube-system/modes")
    assert store.block_reason("shop") is None
    relist(store, [frozen])
    relist(store, [])
    assert store.block_reason("shop") is None, "deleted while the watch was down"


@pytest.mark.parametrize(
    ("data", "lines"),
    [
        ({}, []),
        ({"mode": "freeze"}, ["[!]frozen: all namespaces"]),
        ({"mode.a": "freeze", "mode.b": "shadow"}, ["[!]frozen: a", "[i]shadow: b"]),
        ({"mode": "shadow"}, ["[i]shadow: all namespaces"]),
    ],
)
def test_readiness_lines_list_blocked_namespaces(data: dict[str, str], lines: list[str]) -> None:
    assert [line.partition(";")[0] for line in list(map(str, ModeStore(parse_modes(data)).get_health_notes()))] == lines


def test_invalid_mode_is_logged_with_key_and_value() -> None:
    store = ModeStore(None)
    with capture_logs() as logs:
        store.put(parse_modes({"mode.shop": "freez"}))
    assert any("mode.shop: invalid mode 'freez'" in line.get("problem", "") for line in logs)
    assert "mode.shop" in str(store.get_health_notes()[0])
    blocked = store.block_reason("shop")
    assert blocked is not None
    assert "invalid" in blocked.message


def test_invalid_mode_affects_only_its_namespace() -> None:
    store = ModeStore(parse_modes({"mode.shop": "freeze", "mode.bank": "frozn"}))
    shop = store.block_reason("shop")
    bank = store.block_reason("bank")
    assert shop is not None
    assert "unfreeze NAMESPACE" in shop.message
    assert bank is not None
    assert "invalid" in bank.message


def test_malformed_configmap_freezes_all_namespaces() -> None:
    modes, version = decode_modes(b'{"metadata": {"name": "modes", "resourceVersion": "7"}, "data": {"mode": null}}')
    assert (modes.get_mode("shop"), version) == ("freeze", "7")
    blocked = ModeStore(modes).block_reason("shop")
    assert blocked is not None
    assert "invalid" in blocked.message


@pytest.mark.looptime
async def test_freeze_is_logged_immediately_and_every_minute() -> None:
    store = ModeStore(Modes())
    warnings: list[Any] = []
    with capture_logs() as logs:
        task = asyncio.create_task(store.warn_periodically())
        await asyncio.sleep(2.5 * WARNING_INTERVAL_S)
        assert logs == []
        store.put(parse_modes({"mode.shop": "freeze"}))
        await asyncio.sleep(2 * WARNING_INTERVAL_S)
        warnings = [line for line in logs if line["event"].startswith("frozen")]
        task.cancel()
        await asyncio.wait([task])
    assert len(warnings) == 3
    assert {line["log_level"] for line in warnings} == {"warning"}
    assert warnings[0]["namespaces"] == ["shop"]
