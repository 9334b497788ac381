"""OpenTelemetry's dotted names work in rules, annotations and configured queries on a real Prometheus 3."""

from contextlib import AsyncExitStack
from pathlib import Path

from msgspec.structs import replace

from controller.api.observed import PodsReading
from controller.api.selectors import LabelSelector
from controller.metrics.options import QueryPolicy, ServerSettings, SourceSettings
from controller.metrics.prometheus.rules import parse_rules
from controller.metrics.registry import build_metrics_router
from controller.util.clock import SystemClock
from controller.util.timestamps import NANOSECONDS
from tests.e2e.prometheus.programs import Prometheus, make_blocks
from tests.support.kube_clients import connected_to
from tests.support.metrics_clients import build_dependencies, pods_query, serve_discovery
from tests.support.raw_server import serving

RULES = """\
rules:
- seriesQuery: '{"http.active"}'
  resources:
    overrides: {service.namespace: {resource: namespace}, k8s.pod.name: {resource: pod}}
  name: {as: by_rule}
  metricsQuery: sum by (<<.GroupBy>>) ({"<<.Series>>",<<.LabelMatchers>>})
"""
PROMQL = 'label_replace(sum by ("k8s.pod.name") ({"http.active",%s}), "pod", "$1", "k8s.pod.name", "(.+)")'


async def test_every_kind_of_query_reads_dotted_names(tmp_path: Path) -> None:
    clock = SystemClock()
    scraped_s = clock.now().wall_ns // NANOSECONDS - 5
    lines = [
        f'{{"http.active","service.namespace"="{namespace}","k8s.pod.name"="web-0","url.scheme"="https"}} '
        f"{value} {scraped_s}\n"
        for namespace, value in (("default", 2), ("other", 30))
    ]
    await make_blocks("".join(lines) + "# EOF\n", tmp_path)

    async with AsyncExitStack() as stack:
        prometheus = await stack.enter_async_context(Prometheus.start(tmp_path, tmp_path / "log"))
        api = await stack.enter_async_context(serving(serve_discovery))
        client = await stack.enter_async_context(connected_to(api.url))
        settings = SourceSettings(
            {"custom": ("prometheus",)},
            ServerSettings(prometheus.url, timeout_s=60),
            query_annotations=True,
            query_policy=QueryPolicy("service.namespace", (("url.scheme", "https"),)),
            sample_times=True,
        )
        router = build_metrics_router(
            settings,
            replace(build_dependencies(client), clock=clock),
            rules=parse_rules(RULES, "rules.yaml"),
            queries={"default": {"configured": PROMQL % '"service.namespace"="other"'}},
        )
        stack.push_async_callback(router.close)

        by_rule = await router.read(pods_query("by_rule", LabelSelector((("url.scheme", "https"),), ())))
        annotated = await router.read(replace(pods_query("annotated"), promql=PROMQL % '"url.scheme"!=""'))
        configured = await router.read(pods_query("configured"))

    for reading, expected_milli in ((by_rule, 2000), (annotated, 2000), (configured, 30_000)):
        assert isinstance(reading, PodsReading), reading
        assert reading.samples["web-0"].value_milli == expected_milli
        assert reading.samples["web-0"].timestamp_ns == scraped_s * NANOSECONDS
