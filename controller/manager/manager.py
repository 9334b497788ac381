"""The startup and shutdown sequence of the controller process."""

import asyncio
from collections.abc import Mapping
from contextlib import AsyncExitStack, suppress
from typing import Final

import structlog

from controller.kube.config import load
from controller.kube.discovery import wait_for_server
from controller.manager.memory import tune_gc
from controller.manager.options import Options
from controller.manager.wiring import Components
from controller.telemetry.loop_lag import LoopLag
from controller.util.aio import BackgroundTasks, run_until_stopped
from controller.util.version import __version__

# The timeouts of the shutdown steps. Together they must fit into the pod's termination grace period.
DRAIN_S: Final = 25.0
CANCEL_S: Final = 1.0
EVENTS_DRAIN_S: Final = 3.0
RELEASE_S: Final = 5.0

_log = structlog.get_logger(__name__)


async def run(options: Options, stop: asyncio.Event, environment: Mapping[str, str]) -> None:
    """Load the cluster configuration and run the controller until `stop` is set. See `Manager.run` for errors."""
    rest_config = load(
        options.kubeconfig or None,
        environment=environment,
        context=options.context or None,
        master=options.master or None,
    )
    await Manager(Components(options, rest_config)).run(stop)


class Manager:
    """Runs the components once, like controller-runtime's `Manager`. If a background task fails, all of them stop."""

    def __init__(self, components: Components) -> None:
        self.components = components
        self._tasks = BackgroundTasks()

    async def run(self, stop: asyncio.Event) -> None:
        """Run until `stop` is set, then shut down gracefully.

        Raises:
            ConfigurationError: The credentials cannot be loaded or used.
            ClusterUnreachable: The API server did not respond at startup.
            OptionsError: `--feature-gates` is invalid for the API server's version.
            BindError: A listen address is unavailable.
            NotRecordableError: The recording directory is not writable.
        """
        components = self.components
        async with AsyncExitStack() as cleanup:
            cleanup.push_async_callback(components.connection.close)
            cleanup.push_async_callback(components.metrics.close)
            cleanup.push_async_callback(components.server.stop)
            await run_until_stopped(stop, self._connect())
            if not stop.is_set():
                if (recorder := components.observers.recorder) is not None:
                    recorder.start(components.versions.get_settings())
                    cleanup.push_async_callback(asyncio.to_thread, recorder.stop)
                await components.server.start()
                async with self._tasks:
                    self._start_background_tasks()
                    await run_until_stopped(stop, components.informers.wait_for_cache_sync())
                    workers = None if stop.is_set() else self._start_workers()
                    await stop.wait()
                    await self._shut_down(workers)
        _log.info("stopped")

    async def _connect(self) -> None:
        components = self.components
        server = await wait_for_server(components.client, components.rest_config)
        components.versions.start(server["server_version"])
        _log.info(
            "starting",
            version=__version__,
            **server,
            emulated_version=components.versions.get_settings().gates.version,
            shadow=components.options.shadow,
        )

    def _start_background_tasks(self) -> None:
        components, spawn = self.components, self._tasks.spawn
        components.informers.start(spawn)
        spawn(components.event_recorder.run())
        spawn(components.versions.run(components.server_info.version))
        spawn(components.preflight.run(components.informers.wait_for_cache_sync))
        spawn(components.modes.warn_periodically())
        spawn(components.server.follow_certificate())
        if components.forecaster is not None:
            spawn(components.forecaster.run())
        spawn(LoopLag(components.monitor.registry).run())
        if components.elector is not None:
            spawn(components.elector.run(components.client))

    def _start_workers(self) -> asyncio.Task[None] | None:
        components = self.components
        _log.info("caches are synced", horizontalpodautoscalers=len(components.autoscalers), pods=len(components.pods))
        tune_gc()
        if components.checkpointer is not None:
            # It drops the checkpoints of HPAs that are not cached, so it must not start earlier.
            self._tasks.spawn(components.checkpointer.run())
        components.handler.start(components.autoscalers)
        return self._tasks.spawn(components.controller.run(components.options.workers))

    async def _shut_down(self, workers: asyncio.Task[None] | None) -> None:
        """Drain the queue, flush checkpoints and events, and only then release the Lease that these writes need."""
        components = self.components
        _log.info("stopping")
        components.queue.shut_down()
        if workers is not None:
            drained, _ = await asyncio.wait([workers], timeout=DRAIN_S)
            workers.cancel()
            await asyncio.wait([workers], timeout=CANCEL_S)
            if components.checkpointer is not None:
                await components.checkpointer.flush(complete=bool(drained))
        with suppress(TimeoutError):
            async with asyncio.timeout(EVENTS_DRAIN_S):
                await components.event_recorder.flush()
        if components.elector is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(RELEASE_S):
                    await components.elector.release(components.client)
        self._tasks.cancel()
