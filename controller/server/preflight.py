"""Periodic checks for cluster configuration that prevents autoscaling. Results go to the log and `/readyz?verbose`."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import Final

import msgspec
import structlog

from controller.api.conditions import SCALED_TO_ZERO
from controller.api.metrics_apis import METRICS_APIS
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import Gates, Settings
from controller.kube.discovery import ServerInfo
from controller.kube.errors import ApiError

CHECK_INTERVAL_S: Final = 60.0
_EXAMPLES_MAX: Final = 3

_log = structlog.get_logger(__name__)


class Finding(msgspec.Struct, frozen=True):
    """The result of a check. The message of a problem includes the fix."""

    name: str
    message: str
    is_problem: bool = True


class PreflightChecks:
    """Runs the checks and logs each finding when it appears, changes or is resolved."""

    def __init__(
        self,
        get_server_info: Callable[[], Awaitable[ServerInfo]],
        autoscalers: Iterable[HorizontalPodAutoscaler],
        get_settings: Callable[[], Settings],
        from_apis: Collection[str],
    ) -> None:
        """Take the live HPA cache as `autoscalers`. `from_apis` lists the metric families read from Kubernetes APIs."""
        self._get_server_info = get_server_info
        self._autoscalers = autoscalers
        self._get_settings = get_settings
        self._from_apis = from_apis
        self._findings: list[Finding] = []

    async def run(self, wait_for_cache_sync: Callable[[], Awaitable[None]]) -> None:
        """Check at startup, after the caches have synced, and then every minute until cancelled."""
        await self.check()
        await wait_for_cache_sync()
        while True:
            await self.check()
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def check(self) -> None:
        """Run the checks once. If that fails, keep the previous findings."""
        try:
            server = await self._get_server_info()
            findings = list(check_cluster(server, list(self._autoscalers), self._get_settings().gates, self._from_apis))
        except ApiError as error:
            _log.debug("failed to run preflight checks", error=str(error))
            return
        except Exception:  # noqa: BLE001 - diagnostics must not stop autoscaling
            _log.exception("failed to run preflight checks")
            return
        for finding in findings:
            if finding not in self._findings:
                (_log.warning if finding.is_problem else _log.info)(finding.message, finding=finding.name)
        for name in {old.name for old in self._findings} - {new.name for new in findings}:
            _log.info("preflight problem resolved", finding=name)
        self._findings = findings

    def lines(self) -> list[str]:
        """Format the current findings for `/readyz?verbose`."""
        return [f"[{'!' if item.is_problem else 'i'}]{item.name}: {item.message}" for item in self._findings]


def check_cluster(
    server: ServerInfo, hpas: Collection[HorizontalPodAutoscaler], gates: Gates, from_apis: Collection[str]
) -> Iterable[Finding]:
    """Yield findings about the server version, missing metrics APIs, feature gates and targets paused at zero."""
    if "autoscaling/v2" in server.served:
        yield Finding("server", f"API server {server.version}, emulating Kubernetes {gates.version}", is_problem=False)
    else:
        yield Finding(
            "server",
            f"API server {server.version} does not serve autoscaling/v2, so no HPA can be scaled; "
            "upgrade to Kubernetes 1.23 or newer, or enable the API in its --runtime-config",
        )
    for api in METRICS_APIS:
        if api.family in from_apis and not any(version in server.served for version in api.versions):
            keys = [hpa.key for hpa in hpas if api.is_used_by(hpa.spec.metrics) and not api.is_reported_in(hpa.status)]
            if keys:
                yield Finding(
                    api.group, f"{api.group} is not served but is needed by {_summarize(keys)}; {api.provider}"
                )
    if not gates.scale_to_zero and (keys := [hpa.key for hpa in hpas if hpa.spec.replicas_min == 0]):
        yield _report_disabled_gate("HPAScaleToZero", "minReplicas: 0", keys)
    if not gates.configurable_tolerance and (keys := [hpa.key for hpa in hpas if _has_tolerance(hpa)]):
        yield _report_disabled_gate("HPAConfigurableTolerance", "a tolerance", keys)
    if keys := [hpa.key for hpa in hpas if _is_paused_at_zero(hpa)]:
        yield Finding(
            "paused-at-zero",
            f"autoscaling is paused for {_summarize(keys)}: since Kubernetes 1.36, scaling up from zero requires the "
            "ScaledToZero condition; run `kubectl scale --replicas=1` on the target to resume",
        )


def _report_disabled_gate(gate: str, field: str, keys: list[str]) -> Finding:
    return Finding(
        gate,
        f"{field} is set on {_summarize(keys)}, but the {gate} feature gate is disabled in this controller; "
        f"pass --feature-gates={gate}=true",
    )


def _has_tolerance(hpa: HorizontalPodAutoscaler) -> bool:
    behavior = hpa.spec.behavior
    return behavior is not None and (behavior.scale_up.tolerance, behavior.scale_down.tolerance) != (None, None)


def _is_paused_at_zero(hpa: HorizontalPodAutoscaler) -> bool:
    status = hpa.status
    if not status.conditions or not hpa.spec.replicas_min == status.replicas_current == status.replicas_desired == 0:
        return False
    condition = status.condition(SCALED_TO_ZERO)
    return condition is None or condition.status != "True"


def _summarize(keys: list[str]) -> str:
    examples = ", ".join(sorted(keys)[:_EXAMPLES_MAX])
    more = f" and {len(keys) - _EXAMPLES_MAX} more" if len(keys) > _EXAMPLES_MAX else ""
    return f"{len(keys)} HPA{'s' if len(keys) > 1 else ''} ({examples}{more})"
