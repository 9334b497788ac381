"""What a health page says of watches, and how soon they are there again after an outage."""

import asyncio

import pytest

from controller.api.objects import HorizontalPodAutoscaler
from controller.informer.factory import InformerFactory
from controller.informer.pods import PodStore
from controller.informer.store import Store
from controller.kube.retry import WATCH_MAX_S
from tests.support.control_loop.tasks import settle
from tests.support.control_loop.world import Numbers
from tests.support.kube_clients import connected_to, half
from tests.support.raw_server import WAIT_S


async def test_watches_that_were_lost_are_named() -> None:
    autoscalers: Store[HorizontalPodAutoscaler] = Store(lambda one: one.key)
    async with connected_to("http://127.0.0.1:1") as client:
        watches = InformerFactory(client, Numbers(), half, 15.0)
        watches.follow(("",), autoscalers, PodStore())
        assert watches.not_ready_reason() == "caches not synced: horizontalpodautoscalers, pods"
        assert watches.lines() == [], "that is told as not ready"
        for watch in watches.informers:
            watch.freshness.mark_synced()
        assert (watches.not_ready_reason(), watches.lines()) == (None, [])
        for watch in watches.informers:
            watch.freshness.mark_stale()
        assert watches.lines() == [
            "[!]watch is down: horizontalpodautoscalers, pods; autoscaling is paused"
        ]


async def test_a_namespace_that_may_not_be_read_keeps_no_other_from_being_decided_on() -> None:
    autoscalers: Store[HorizontalPodAutoscaler] = Store(lambda one: one.key)
    async with connected_to("http://127.0.0.1:1") as client, asyncio.timeout(WAIT_S):
        watches = InformerFactory(client, Numbers(), half, 15.0)
        watches.follow(("shop", "gone"), autoscalers, PodStore())
        filled = asyncio.create_task(watches.wait_for_cache_sync())
        shop_hpas, shop_pods, gone_hpas, gone_pods = watches.informers
        gone_hpas.freshness.mark_synced()
        gone_pods.freshness.mark_forbidden()
        await settle()
        assert not filled.done(), "nobody begins while a list may still come"
        assert watches.not_ready_reason() == "caches not synced: horizontalpodautoscalers in shop, pods in shop, pods in gone"
        shop_hpas.freshness.mark_synced()
        shop_pods.freshness.mark_synced()
        await filled
        assert watches.not_ready_reason() is None
        assert watches.lines() == ["[!]watch is down: pods in gone; autoscaling is paused in gone"]
        assert (watches.is_fresh("shop"), watches.is_fresh("gone"), watches.has_synced) == (True, False, False)
        gone_pods.freshness.mark_synced()
        assert (watches.is_fresh("gone"), watches.has_synced, watches.lines()) == (True, True, [])


async def test_where_nothing_may_be_read_nobody_begins() -> None:
    async with connected_to("http://127.0.0.1:1") as client, asyncio.timeout(WAIT_S):
        watches = InformerFactory(client, Numbers(), half, 15.0)
        watches.follow(("",), Store(lambda one: one.key), PodStore())
        for watch in watches.informers:
            watch.freshness.mark_forbidden()
        filled = asyncio.create_task(watches.wait_for_cache_sync())
        await settle()
        assert not filled.done()
        assert watches.not_ready_reason() == "caches not synced: horizontalpodautoscalers, pods"
        for watch in watches.informers:
            watch.freshness.mark_synced()
        await filled


@pytest.mark.parametrize(("sync_period_s", "wait_max_s"), [(4.0, 2.0), (15.0, 7.5), (600.0, WATCH_MAX_S)])
async def test_no_wait_before_a_further_attempt_is_longer_than_half_a_period(
    sync_period_s: float, wait_max_s: float
) -> None:
    """Randomness may make it twice as long."""
    async with connected_to("http://127.0.0.1:1") as client:
        watches = InformerFactory(client, Numbers(), half, sync_period_s)
        watches.follow(("",), Store(lambda one: one.key), PodStore())
        assert {watch._patience.backoff_max_s for watch in watches.informers} == {wait_max_s}
