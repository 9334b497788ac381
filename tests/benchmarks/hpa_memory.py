"""Measure the controller's peak resident size for each of the largest HPAs, on a real control plane."""

# ruff: noqa: T201

import asyncio
import json
import re
import sys
from pathlib import Path
from typing import Any

from controller.api import limits
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.server_process import ServerProcess
from tests.support.fake_prometheus import fake_prometheus, sample

BATCH_COUNT = 25
SETTLE_S = 35
RULE = {
    "seriesQuery": "queue",
    "resources": {"template": "<<.Resource>>"},
    "metricsQuery": "sum(queue{<<.LabelMatchers>>})",
}


def build_metric(prefix: str) -> dict[str, Any]:
    """Build a metric with its share of each limit. No two strings are equal, so that none can be shared."""
    expressions = []
    for index in range(limits.HPA_REQUIREMENTS_MAX // limits.METRICS_MAX):
        count = limits.HPA_VALUES_MAX // limits.HPA_REQUIREMENTS_MAX
        values = [f"{prefix}_{index}_{number}".ljust(17, "a") for number in range(count)]
        expressions.append({"key": f"{prefix}_{index}", "operator": "In", "values": values})
    metric = {"name": "queue", "selector": {"matchExpressions": expressions}}
    return {"type": "External", "external": {"metric": metric, "target": {"type": "AverageValue", "averageValue": "1"}}}


async def create(plane: ControlPlane, name: str, label_count: int) -> None:
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": "app", "image": "app"}]}}
    workload = {"metadata": {"name": name}, "spec": {"selector": {"matchLabels": {"app": name}}, "template": template}}
    await plane.admin.create("/apis/apps/v1/namespaces/default/deployments", workload)

    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name},
        "maxReplicas": 2,
        "metrics": [build_metric(f"{name}_{index}") for index in range(limits.METRICS_MAX)],
    }
    limits.check_spec_size(len(json.dumps(spec, separators=(",", ":"))))
    labels = {f"{'a' * 250}/{number}": "a" * 63 for number in range(label_count)}
    hpa = {"metadata": {"name": name, "labels": labels}, "spec": spec}
    await plane.admin.create("/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers", hpa)


def read_peak_mib(process: ServerProcess) -> float:
    process.check()
    [peak_kib] = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())
    return int(peak_kib) / 1024


async def measure(title: str, label_count: int) -> None:
    """Print the peak after each of two batches. The second batch shows the cost without the fixed caches."""
    async with ControlPlane.start() as plane, fake_prometheus() as prometheus:
        prometheus.series = [{"__name__": "queue", "namespace": "default"}]
        prometheus.default = [sample("1")]
        rules = plane.files.logs / "rules.yaml"
        rules.write_text(json.dumps({"externalRules": [RULE]}))
        flags = [f"--{name}-bind-address=127.0.0.1:0" for name in ("metrics", "health-probe", "introspection")]
        flags += [f"--kubeconfig={plane.admin_kubeconfig}", "--leader-elect=false", f"--prometheus-rules={rules}"]
        flags += [f"--prometheus-url={prometheus.url}", "--metrics-source=external=prometheus"]
        command = [sys.executable, "-m", "controller", "run", *flags]
        process = ServerProcess("controller", command, plane.files.logs / "controller.log")
        process.start()
        try:
            await asyncio.sleep(10)
            peaks_mib = [read_peak_mib(process)]
            for batch in range(2):
                for number in range(BATCH_COUNT):
                    await create(plane, f"h{batch}{number}", label_count)
                await asyncio.sleep(SETTLE_S)
                peaks_mib.append(read_peak_mib(process))
        finally:
            await process.stop()
    assert prometheus.queries, "the controller read no metric"
    idle, first, second = peaks_mib
    print(f"| {title} | {idle:.0f} | {first:.0f} | {second:.0f} | {(second - first) / BATCH_COUNT:.1f} |", flush=True)


async def main() -> None:
    print(f"| HPA | MiB with none | With {BATCH_COUNT} | With {2 * BATCH_COUNT} | MiB per further HPA |")
    print("| --- | ---: | ---: | ---: | ---: |")
    await measure("A spec at the limits of metrics, selectors and size", 0)
    await measure("The same with 1.3 MiB of labels, near the limit of etcd", 4300)


if __name__ == "__main__":
    asyncio.run(main())
