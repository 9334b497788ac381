"""A control plane whose HPA controller reads stored samples at a time that the test sets."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from tests.e2e.prometheus import remote_write
from tests.e2e.prometheus.generated import TIMING_FLAGS, Run
from tests.e2e.prometheus.pinning_proxy import PinningProxy
from tests.e2e.prometheus.programs import Prometheus
from tests.support.cluster.control_plane import ControlPlane


@asynccontextmanager
async def start_pinned_cluster(
    directory: Path, controller: str, moment_s: int
) -> AsyncIterator[tuple[ControlPlane, Prometheus, PinningProxy, Run]]:
    """Start the programs. `controller` is `built-in` or `hpa-controller`."""
    is_built_in = controller == "built-in"
    controllers = ["horizontal-pod-autoscaler-controller"] if is_built_in else []
    (directory / "plane").mkdir()
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        plane = await enter(
            ControlPlane.start(directory / "plane", controllers=controllers, controller_manager_flags=TIMING_FLAGS)
        )
        prometheus = await enter(Prometheus.start(directory, directory / "log", flags=remote_write.RECEIVER_FLAGS))
        proxy = await enter(PinningProxy.start(prometheus.url, moment_s))
        run = Run(plane, directory, stack, is_built_in=is_built_in)
        run.prometheus_url = proxy.url
        await run.restart_controller()
        yield plane, prometheus, proxy, run
