"""Compare hpa-controller with kube-controller-manager on a real control plane, and print Markdown tables."""

import argparse
import json
import sys
import time
import traceback
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TypeVar

import msgspec
import uvloop

from tests.benchmarks.cluster import footprint, load_step, prometheus
from tests.benchmarks.cluster.cases import BUILT_IN, DEFAULTS, PROMETHEUS_SUITE, SUITES, Case
from tests.benchmarks.cluster.measure import measure, start_control_plane, start_testbed
from tests.benchmarks.cluster.population import build_apps
from tests.benchmarks.cluster.report import render_suite

R = TypeVar("R")
ALL_SUITES = (*SUITES, "footprint", "load-step")
QUICK_SUITES = ("small", "medium", "large", "footprint")


def main() -> int:
    """Run the selected suites. Return 1 if a case could not be measured; a missed target is only reported."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.cluster", description=__doc__)
    parser.add_argument("--suite", choices=ALL_SUITES, action="append", help="suite to run (repeatable; default: all)")
    parser.add_argument("--quick", action="store_true", help=f"run only default flags, in {', '.join(QUICK_SUITES)}")
    parser.add_argument("--baseline", default=footprint.BASELINE, help="git revision for footprint (default: 0.3.0)")
    parser.add_argument("--hpas", type=int, help="override the number of HPAs")
    parser.add_argument("--per-namespace", type=int, help="HPAs per namespace (default 100, or 50 for prometheus)")
    parser.add_argument("--period", type=float, default=15.0, help="sync period in seconds (default 15)")
    parser.add_argument("--periods", type=int, default=3, help="sync periods to measure per case (default 3)")
    parser.add_argument("--server-filters", action="store_true", help="enable ShardedListAndWatch in the API server")
    parser.add_argument(
        "--output", type=Path, default=Path("dist/benchmark"), help="results directory (default %(default)s)"
    )
    args = parser.parse_args()
    args.output.mkdir(parents=True, exist_ok=True)
    completed = [
        uvloop.run(run_suite(suite, args)) for suite in args.suite or (QUICK_SUITES if args.quick else ALL_SUITES)
    ]
    return 0 if all(completed) else 1


async def run_suite(suite: str, args: argparse.Namespace) -> bool:
    """Set up and measure a suite. Return whether all cases completed."""
    if suite not in SUITES:
        sys.stderr.write(f"measuring suite {suite}\n")
        try:
            markdown = await (
                load_step.measure()
                if suite == "load-step"
                else footprint.measure(args.baseline, args.period, args.periods)
            )
        except Exception:  # noqa: BLE001 - the remaining suites are still useful
            traceback.print_exc()
            return False
        (args.output / f"{suite}.md").write_text(markdown)
        sys.stdout.write(f"{markdown}\n")
        return True
    hpas, _ = SUITES[suite]
    apps = build_apps(args.hpas or hpas, args.per_namespace or (50 if suite == PROMETHEUS_SUITE else 100))
    async with start_control_plane(server_filters=args.server_filters) as plane:
        if suite == PROMETHEUS_SUITE:
            async with prometheus.start_testbed(plane, apps, args.period) as scraped:
                measure_case = partial(prometheus.measure, scraped, periods=args.periods)
                return await run_cases(suite, measure_case, prometheus.render_results, args)
        async with start_testbed(plane, apps, args.period) as testbed:
            testbed.stub.variation = "noisy" if suite == "noisy" else "small"
            measure_stubbed = partial(measure, testbed, periods=args.periods, burst=suite == "medium")
            return await run_cases(suite, measure_stubbed, partial(render_suite, suite), args)


async def run_cases(
    suite: str,
    measure_case: Callable[[Case], Awaitable[R]],
    render: Callable[[dict[str, R]], str],
    args: argparse.Namespace,
) -> bool:
    """Measure the cases of a suite, saving SUITE.md and SUITE.json after each. Return whether all completed."""
    cases = (BUILT_IN, DEFAULTS) if args.quick else SUITES[suite][1]
    output = args.output
    start_s = time.monotonic()
    results: dict[str, R] = {}
    markdown = ""
    for case in cases:
        sys.stderr.write(f"{time.monotonic() - start_s:4.0f} s: measuring suite {suite}, {case.name}\n")
        try:
            results[case.name] = await measure_case(case)
        except Exception:  # noqa: BLE001 - the remaining cases are still useful
            traceback.print_exc()
            continue
        (output / f"{suite}.json").write_text(json.dumps(msgspec.to_builtins(results), indent=2))
        markdown = render(results)
        (output / f"{suite}.md").write_text(markdown)
    sys.stdout.write(f"{markdown}\n")
    return len(results) == len(cases)


if __name__ == "__main__":
    sys.exit(main())
