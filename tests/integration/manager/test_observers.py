"""Observers must not keep state for deleted HPAs."""

import msgspec
import pytest
from prometheus_client.core import Metric

from controller.cli.main import Parser
from controller.manager.flags import add_flags
from controller.manager.observers import SyncObservers
from controller.manager.options import from_arguments
from tests.support.control_loop.fixture import ControllerFixture
from tests.support.kube_clients import LoopClock
from tests.unit.server.test_alert_metrics import observe_usage, sync


def find_series(families: list[Metric], name: str) -> list[str]:
    return [sample.name for family in families for sample in family.samples if sample.labels.get("hpa_name") == name]


@pytest.mark.parametrize("is_recreated", [False, True])
async def test_sync_that_outlives_its_hpa_leaves_no_series(*, is_recreated: bool) -> None:
    parser = Parser(allow_abbrev=False)
    add_flags(parser)
    fixture, last = ControllerFixture(), sync(observe_usage(3, 200), bounds=(1, 3))
    observers = SyncObservers(
        from_arguments(parser.parse_args([])), fixture.autoscalers, fixture.foreign_writers, LoopClock()
    )

    def notify() -> None:
        for observer in observers.observers:
            observer(last)

    fixture.autoscalers.put(last.autoscaler)
    notify()
    assert find_series(list(observers.families(syncing=True)), last.autoscaler.name)
    fixture.autoscalers.remove(last.autoscaler.key)
    if is_recreated:
        fixture.autoscalers.put(msgspec.structs.replace(last.autoscaler, uid="another"))
    notify()
    assert find_series(list(observers.families(syncing=True)), last.autoscaler.name) == []
