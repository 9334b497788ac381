"""Plug-in startup, and isolation of plug-ins that misbehave."""

import asyncio
import sys
import threading
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from structlog.testing import capture_logs

from controller.api.observed import ExternalReading, ObjectReading, PodsReading, ReadFailure, Sample
from controller.metrics.client import MetricNotFound, MetricQuery
from controller.metrics.plugins import PENDING_MAX, PluginError, ThreadedPlugin, load_plugin
from tests.unit.metrics.asking import external, of_pods

WAIT_S = 30.0


class Acts:
    """A plug-in that calls a function for every query."""

    def __init__(self, act: Callable[[], Awaitable[Any]]) -> None:
        self._act = act

    async def read(self, question: MetricQuery) -> Any:  # noqa: ARG002
        return await self._act()

    async def close(self) -> None:
        pass


async def read_from(act: Callable[[], Awaitable[Any]], question: MetricQuery, timeout_s: float = WAIT_S) -> Any:
    source = ThreadedPlugin("odd", lambda: Acts(act), timeout_s)
    try:
        return await source.read(question)
    finally:
        await source.close()


def gives(value: Any) -> Callable[[], Awaitable[Any]]:
    async def act() -> Any:
        return value

    return act


@pytest.mark.parametrize(
    "good", [ExternalReading((1, 2)), ExternalReading(()), MetricNotFound("no"), ReadFailure("down")]
)
async def test_valid_results_pass_through(good: Any) -> None:
    assert await read_from(gives(good), external("depth")) == good


@pytest.mark.parametrize("failure", [ReadFailure, MetricNotFound])
async def test_failure_message_is_sanitized(
    failure: type[ReadFailure] | type[MetricNotFound],
) -> None:
    found = await read_from(gives(failure("down\nsince\x1b" + 1_000_000 * "x")), external("depth"))
    assert isinstance(found, failure)
    assert found.message.startswith("down since\\x1bxxx")
    assert len(found.message) < 400


async def test_pod_samples_pass_through() -> None:
    good = PodsReading({"web-0": Sample(1, 2, 3)})
    assert await read_from(gives(good), of_pods("rps")) == good


@pytest.mark.parametrize(
    ("nonsense", "part"),
    [
        (None, "returned NoneType, expected ExternalReading"),
        (ObjectReading(1), "returned ObjectReading"),
        (ExternalReading((float("nan"),)), "invalid result"),  # type: ignore[arg-type]
        (ExternalReading((object(),)), "invalid result"),  # type: ignore[arg-type]
    ],
)
async def test_invalid_result_is_a_failure(nonsense: Any, part: str) -> None:
    found = await read_from(gives(nonsense), external("depth"))
    assert isinstance(found, ReadFailure)
    assert found.message.startswith("plug-in odd ")
    assert part in found.message


@pytest.mark.parametrize("error", [ValueError("caf\udce9\n"), SystemExit(3), asyncio.CancelledError(), TimeoutError()])
async def test_any_exception_is_a_failure(error: BaseException) -> None:
    async def act() -> None:
        raise error

    found = await read_from(act, external("depth"))
    assert type(error).__name__ in found.message
    assert found.message.isprintable()


@pytest.mark.parametrize("error", [ValueError("bad option"), SystemExit("bad option")])
def test_factory_error_fails_at_startup(error: BaseException) -> None:
    def create() -> Acts:
        raise error

    with pytest.raises(PluginError, match=r"odd failed to start: .*bad option"):
        ThreadedPlugin("odd", create)


def test_unknown_plugin_lists_available_sources() -> None:
    with pytest.raises(PluginError, match=r"'missing'.*api, prometheus"):
        load_plugin("missing", {})


async def test_plugin_survives_exit_in_background_callback() -> None:
    async def act() -> ExternalReading:
        asyncio.get_running_loop().call_soon(sys.exit)
        await asyncio.sleep(0)
        return ExternalReading((7,))

    assert await read_from(act, external("depth")) == ExternalReading((7,))


async def test_hanging_read_times_out() -> None:
    found = await read_from(lambda: asyncio.Event().wait(), external("depth"), timeout_s=0.01)
    assert "no response within" in found.message


async def test_blocked_plugin_does_not_accumulate_calls() -> None:
    release = threading.Event()

    async def act() -> None:
        release.wait(4 * WAIT_S)

    source = ThreadedPlugin("odd", lambda: Acts(act), timeout_s=0.001)
    try:
        results = [await source.read(external("depth")) for _ in range(PENDING_MAX + 1)]
        assert "no response" in str(results[0])
        assert "is blocked" in str(results[-1])
    finally:
        release.set()
        await source.close()


async def test_close_error_is_logged() -> None:
    class FailsToClose(Acts):
        async def close(self) -> None:
            raise SystemExit

    with capture_logs() as logs:
        await ThreadedPlugin("odd", lambda: FailsToClose(gives(None))).close()
    assert [log["log_level"] for log in logs] == ["warning"]
