"""Observers must not keep state for deleted HPAs."""

import msgspec
import pytest
from prometheus_client.core import Metric

from controller.cli.main import Parser
from controller.manager.flags import add_flags
from controller.manager.observers import SyncObservers
from controller.manager.options import from_arguments
from tests.support.control_loop.stage import Stage
from tests.support.kube_clients import LoopClock
from tests.unit.server.test_alert_metrics import observe_usage, sync


def series_of(families: list[Metric], name: str) -> list[str]:
    return [sample.name for family in families for sample in family.samples if sample.labels.get("hpa_name") == name]


@pytest.mark.parametrize("made_anew", [False, True])
async def test_sync_that_outlives_its_hpa_leaves_no_series(*, made_anew: bool) -> None:
    parser = Parser(allow_abbrev=False)
    add_flags(parser)
    stage, last = Stage(), sync(observe_usage(3, 200), bounds=(1, 3))
    witnesses = SyncObservers(from_arguments(parser.parse_args([])), stage.autoscalers, stage.company, LoopClock())

    def tell() -> None:
        for observer in witnesses.observers:
            observer(last)

    stage.autoscalers.put(last.autoscaler)
    tell()
    assert series_of(list(witnesses.families(syncing=True)), last.autoscaler.name)
    stage.autoscalers.remove(last.autoscaler.key)
    if made_anew:
        stage.autoscalers.put(msgspec.structs.replace(last.autoscaler, uid="another"))
    tell()
    assert series_of(list(witnesses.families(syncing=True)), last.autoscaler.name) == []
