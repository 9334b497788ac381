"""Compare hpa-controller with kube-controller-manager on a real control plane, and print Markdown tables."""

import argparse
import json
import sys
import time
import traceback
from pathlib import Path

import msgspec
import uvloop

from tests.benchmarks.cluster.cases import SUITES
from tests.benchmarks.cluster.measure import measure, start_testbed
from tests.benchmarks.cluster.population import build_apps
from tests.benchmarks.cluster.report import Result, render_suite


def main() -> int:
    """Run the selected suites. Return 1 if a case could not be measured; a missed target is only reported."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.cluster", description=__doc__)
    parser.add_argument("--suite", choices=SUITES, help="medium (3,000 HPAs) or large (10,000 HPAs); default: both")
    parser.add_argument("--hpas", type=int, help="override the number of HPAs")
    parser.add_argument("--per-namespace", type=int, default=100, help="HPAs per namespace (default 100)")
    parser.add_argument("--period", type=float, default=15.0, help="sync period in seconds (default 15)")
    parser.add_argument("--periods", type=int, default=3, help="sync periods to measure per case (default 3)")
    parser.add_argument("--server-filters", action="store_true", help="enable ShardedListAndWatch in the API server")
    parser.add_argument(
        "--output", type=Path, default=Path("dist/benchmark"), help="results directory (default %(default)s)"
    )
    args = parser.parse_args()
    args.output.mkdir(parents=True, exist_ok=True)
    completed = [uvloop.run(run_suite(suite, args)) for suite in SUITES if args.suite in (None, suite)]
    return 0 if all(completed) else 1


async def run_suite(suite: str, args: argparse.Namespace) -> bool:
    """Measure a suite, saving SUITE.md and SUITE.json after each case. Return whether all cases completed."""
    hpas, cases = SUITES[suite]
    apps, start_s = build_apps(args.hpas or hpas, args.per_namespace), time.monotonic()
    results: dict[str, Result] = {}
    markdown = ""
    async with start_testbed(apps, args.period, server_filters=args.server_filters) as testbed:
        for case in cases:
            sys.stderr.write(f"{time.monotonic() - start_s:4.0f} s: measuring {len(apps):,} HPAs, {case.name}\n")
            try:
                results[case.name] = await measure(testbed, case, args.periods)
            except Exception:  # noqa: BLE001 - the remaining cases are still useful
                traceback.print_exc()
                continue
            (args.output / f"{suite}.json").write_text(json.dumps(msgspec.to_builtins(results), indent=2))
            markdown = render_suite(suite, results)
            (args.output / f"{suite}.md").write_text(markdown)
    sys.stdout.write(f"{markdown}\n")
    return len(results) == len(cases)


if __name__ == "__main__":
    sys.exit(main())
