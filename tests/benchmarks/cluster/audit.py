"""Measurements from the API server's audit log, which do not rely on a controller's own counters."""

import datetime as dt
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from tests.benchmarks.cluster.controllers import SERVICE_ACCOUNTS
from tests.benchmarks.cluster.population import App

POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "omitStages": ["RequestReceived", "ResponseStarted"],
    "rules": [
        {"level": "Metadata", "users": [f"system:serviceaccount:kube-system:{name}" for name in SERVICE_ACCOUNTS]}
    ],
}
"""Log only the controllers' requests, once each and without bodies."""


@dataclass(frozen=True)
class Request:
    """A request. `updated` is `status` or `scale` for a successful update of that subresource."""

    time_s: float
    app: App
    updated: str = ""
    is_read: bool = False


def parse_requests(entries: Iterable[Mapping[str, Any]]) -> list[Request]:
    """Convert audit events to requests, oldest first."""
    requests = []
    for entry in entries:
        target = entry.get("objectRef", {})
        is_update = entry["verb"] == "update" and entry.get("responseStatus", {}).get("code") == 200
        requests.append(
            Request(
                dt.datetime.fromisoformat(entry["requestReceivedTimestamp"]).timestamp(),
                App(target.get("namespace", ""), target.get("name", "")),
                target.get("subresource", "") if is_update else "",
                entry["verb"] in ("get", "list"),
            )
        )
    return sorted(requests, key=lambda request: request.time_s)


def find_intervals_s(requests: list[Request], apps: Iterable[App], start_s: float, end_s: float) -> list[float]:
    """Return the gaps between status updates that end in the window. An HPA without any counts as infinite."""
    times_s: dict[App, list[float]] = {app: [] for app in apps}
    for request in requests:
        if request.updated == "status" and request.app in times_s and request.time_s <= end_s:
            times_s[request.app].append(request.time_s)
    intervals_s = []
    for updates_s in times_s.values():
        gaps_s = [after - before for before, after in pairwise(updates_s) if after >= start_s]
        if gaps_s and end_s - updates_s[-1] > max(gaps_s):
            gaps_s.append(end_s - updates_s[-1])  # The HPA is overdue at the end of the window.
        intervals_s += gaps_s or [math.inf]
    return intervals_s


def find_reactions_s(requests: list[Request], spikes_s: Mapping[App, float]) -> list[float]:
    """Return the time from each load spike to the next scale update, or infinity if there was none."""
    reactions_s = dict.fromkeys(spikes_s, math.inf)
    for request in reversed(requests):
        if request.updated == "scale" and request.time_s >= spikes_s.get(request.app, math.inf):
            reactions_s[request.app] = request.time_s - spikes_s[request.app]
    return list(reactions_s.values())


def percentile(values: list[float], percent: int) -> float:
    """Return a percentile by the nearest-rank method."""
    return sorted(values)[math.ceil(len(values) * percent / 100) - 1]
