"""A metrics.k8s.io server. It avoids an HTTP framework, which would take CPU from the controllers being measured."""

import asyncio
import hashlib
import json
import math
import time
from collections import defaultdict
from contextlib import closing, suppress
from typing import Literal
from urllib.parse import parse_qs, urlsplit

from tests.benchmarks.cluster.population import PODS_PER_HPA, App

_TARGET_MILLI = 2_000
_SPIKE_FACTOR = 1.9
_NOISE = 0.225
"""Two independent samples within this distance of the target differ by 15% on average."""

_PREFIX = "/apis/metrics.k8s.io/v1beta1"
_RESOURCE = {"name": "pods", "singularName": "", "namespaced": True, "kind": "PodMetrics", "verbs": ["list"]}
_DISCOVERY = {
    "kind": "APIResourceList",
    "apiVersion": "v1",
    "groupVersion": "metrics.k8s.io/v1beta1",
    "resources": [_RESOURCE],
}


def wall_s() -> float:
    """Return the Unix time, which the audit log also uses."""
    return time.time()  # noqa: TID251


class MetricsStub:
    """Reports CPU usage around the target.

    Attributes:
        spikes_s: The Unix time from which an application's usage is 1.9 times as high.
        variation: `small` gives every sync another value within 3%. `noisy` draws a sample once per period.
    """

    def __init__(self, apps: list[App], period_s: float) -> None:
        self.spikes_s: dict[App, float] = {}
        self.variation: Literal["none", "small", "noisy"] = "small"
        self._period_s = period_s
        self._items = {app: ",".join(_render_pod(app, number) for number in range(PODS_PER_HPA)) for app in apps}
        self._by_selector = {f"app={app.name}": [app] for app in apps}
        self._by_path = defaultdict(list, {f"{_PREFIX}/pods": apps})
        for app in apps:
            self._by_path[f"{_PREFIX}/namespaces/{app.namespace}/pods"].append(app)

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve GET requests on one connection until it closes."""
        with closing(writer), suppress(OSError, asyncio.IncompleteReadError, asyncio.CancelledError):
            while (head := await reader.readuntil(b"\r\n\r\n")) and not writer.is_closing():
                body = self._render(head.split(b" ", 2)[1].decode())
                headers = f"Content-Type: application/json\r\nContent-Length: {len(body)}"
                writer.write(f"HTTP/1.1 {'200 OK' if body else '404 Not Found'}\r\n{headers}\r\n\r\n{body}".encode())

    def _render(self, target: str) -> str:
        url = urlsplit(target)
        now_s = wall_s()
        if url.path not in self._by_path:
            return json.dumps(_DISCOVERY) if url.path == _PREFIX else ""
        selector = parse_qs(url.query).get("labelSelector")
        items = ",".join(
            self._items[app].replace("USAGE", f"{self._get_usage_milli(app, now_s):.0f}m")
            for app in (self._by_selector[selector[0]] if selector else self._by_path[url.path])
        ).replace("TIME", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(now_s)))
        return f'{{"kind":"PodMetricsList","apiVersion":"metrics.k8s.io/v1beta1","metadata":{{}},"items":[{items}]}}'

    def _get_usage_milli(self, app: App, now_s: float) -> float:
        usage_milli: float = _TARGET_MILLI
        if self.variation == "small":
            # Step through 121 values, ten per period, so that no two consecutive syncs see the same value.
            usage_milli += int(10 * now_s / self._period_s) * 7 % 121 - 60
        elif self.variation == "noisy":
            digest = hashlib.blake2b(f"{app.name} {now_s // self._period_s}".encode(), digest_size=1).digest()
            usage_milli *= 1 + _NOISE * (digest[0] / 127.5 - 1)
        return usage_milli * (_SPIKE_FACTOR if now_s >= self.spikes_s.get(app, math.inf) else 1)


def _render_pod(app: App, number: int) -> str:
    item = {
        "metadata": {"name": f"{app.name}-{number}", "namespace": app.namespace, "labels": {"app": app.name}},
        "timestamp": "TIME",
        "window": "15s",
        "containers": [{"name": "app", "usage": {"cpu": "USAGE", "memory": "64Mi"}}],
    }
    return json.dumps(item, separators=(",", ":"))
