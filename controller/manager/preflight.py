"""Periodic checks for cluster configuration that prevents autoscaling. Results go to the log and `/readyz?verbose`."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

import structlog

from controller.api.metrics_apis import METRICS_APIS, MetricsApi
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.requirements import find_disabled_features, list_metrics_without_query
from controller.api.spec import Gates, Settings
from controller.kube.discovery import ServerInfo
from controller.kube.errors import ApiError
from controller.metrics.prometheus.configured import ConfiguredQueries
from controller.util.health import HealthNote
from controller.util.text import format_count

CHECK_INTERVAL_S: Final = 60.0

_log = structlog.get_logger(__name__)


class PreflightChecks:
    """Runs the checks and logs each finding when it appears, changes or is resolved."""

    def __init__(
        self,
        get_server_info: Callable[[], Awaitable[ServerInfo]],
        autoscalers: Iterable[HorizontalPodAutoscaler],
        get_settings: Callable[[], Settings],
        from_apis: Sequence[str],
        configured: ConfiguredQueries | None = None,
    ) -> None:
        """Take the live HPA cache as `autoscalers`. `from_apis` are the metric families without another source."""
        self._get_server_info = get_server_info
        self._autoscalers = autoscalers
        self._get_settings = get_settings
        self._from_apis = from_apis
        self._configured = configured
        self._findings: dict[str, HealthNote] = {}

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
            hpas = list(self._autoscalers)
            gates = self._get_settings().gates
            findings = await asyncio.to_thread(check_cluster, server, hpas, gates, self._from_apis, self._configured)
        except ApiError as error:
            _log.debug("failed to run preflight checks", error=str(error))
            return
        except Exception:  # noqa: BLE001 - diagnostics must not stop autoscaling
            _log.exception("failed to run preflight checks")
            return
        for name, finding in findings.items():
            if finding != self._findings.get(name):
                log = _log.warning if finding.severity == "problem" else _log.info
                log(finding.text, finding=name)
        for name in self._findings.keys() - findings.keys():
            _log.info("preflight problem resolved", finding=name)
        self._findings = findings

    def get_health_notes(self) -> list[HealthNote]:
        """Return the current findings for `/readyz?verbose`."""
        return [HealthNote(finding.severity, f"{name}: {finding.text}") for name, finding in self._findings.items()]


def check_cluster(
    server: ServerInfo,
    hpas: Sequence[HorizontalPodAutoscaler],
    gates: Gates,
    from_apis: Sequence[str],
    configured: ConfiguredQueries | None = None,
) -> dict[str, HealthNote]:
    """Check the server, the metrics APIs and the feature gates. Return a note for each, by its subject.

    The health endpoint needs no credentials, so a note names a few HPAs but does not quote their fields.
    """
    notes = {"server": _check_server(server, gates)}
    for api in METRICS_APIS:
        is_missing = api.family in from_apis and server.served.isdisjoint(api.versions)
        if is_missing and (keys := _list_users(api, hpas, configured or {})):
            # A metric in Prometheus needs a rule or a query instead of an adapter, and only the plug-in can find one.
            remedy = api.provider if api.family == "resource" else "run `kubectl hpa doctor -A` for a fix"
            text = f"{api.group} is not installed; required by {format_count('HPA', keys)}; {remedy}"
            notes[api.group] = HealthNote("problem", text)
    for feature in find_disabled_features(hpas, gates):
        notes[feature.gate] = HealthNote("problem", f"{feature.problem}; {feature.remedy}")
    return notes


def _check_server(server: ServerInfo, gates: Gates) -> HealthNote:
    subject = f"API server {server.version}"
    if "autoscaling/v2" in server.served:
        return HealthNote("info", f"{subject}, emulating Kubernetes {gates.version}")
    remedy = "upgrade to Kubernetes 1.23 or newer, or enable the API in its --runtime-config"
    return HealthNote("problem", f"{subject} does not serve autoscaling/v2, so no HPA can be scaled; {remedy}")


def _list_users(api: MetricsApi, hpas: Sequence[HorizontalPodAutoscaler], configured: ConfiguredQueries) -> list[str]:
    """Return the keys of the HPAs that need an API. A value in the status shows that there is another source."""
    unserved = (hpa for hpa in hpas if not api.is_reported_in(hpa.status))
    return [hpa.key for hpa in unserved if api.is_used_by(list_metrics_without_query(hpa, configured))]
