"""Run `make bench-quality` and print a Markdown table. docs/concepts/scaling-quality.md describes the method."""

import argparse
import random
import sys
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from statistics import geometric_mean

from msgspec.structs import replace

from controller.api.extensions import Extensions
from controller.util.timestamps import NANOSECONDS
from tests.benchmarks.quality.stock import REPLICAS_MAX, REPLICAS_MIN, Score, StockModel, compute_quality
from tests.support.builders import cpu, hpa
from tests.support.simulation.curve import DAY_NS, parse_history
from tests.support.simulation.loop import Simulation, SummaryBuilder
from tests.support.simulation.model import Demand, WorkloadModel

WEEK_NS = 7 * DAY_NS
WARM_UP_NS = DAY_NS // 6
TARGETS = range(15, 91, 5)
STOCK = hpa(cpu(70), replicas_min=REPLICAS_MIN, replicas_max=REPLICAS_MAX)
PREDICTIVE = replace(STOCK, spec=replace(STOCK.spec, extensions=Extensions(predictive="enforce")))
VARIANTS = ("30m window", "Recent", "Both")


def load_trace(path: Path) -> Demand:
    """Scale a trace so that the 99.5th percentile of its first week needs 50 replicas at 70%."""
    curve = parse_history(path.read_text())
    week = sorted(value for t_ns, value in zip(curve.times_ns, curve.values, strict=True) if t_ns < WEEK_NS)
    peak = week[int(0.995 * len(week))]
    # A trace may lack its last few samples.
    if curve.end_ns < 2 * WEEK_NS - DAY_NS // 24 or not peak:
        raise ValueError("expected 14 days of samples, with load in the first week")
    # Real load does not change in step with syncs and stabilization windows.
    rng = random.Random(1)  # noqa: S311
    curve = replace(curve, times_ns=sorted(t_ns + rng.randrange(curve.step_ns // 2) for t_ns in curve.times_ns))
    return Demand(curve=curve, target=0.7, capacity=1, limit=1, scale=35 / peak)


def run_floor(model: WorkloadModel, *, has_history: bool) -> Score:
    """Score the second week with the real algorithm. The history is what the stock HPA's pods used in the first."""
    begin_ns = WEEK_NS - WARM_UP_NS
    builder = SummaryBuilder()
    simulation = Simulation(PREDICTIVE, model, model.initial_replicas(PREDICTIVE, begin_ns))
    if simulation.forecaster is not None and has_history:
        first_week = StockModel(model, 0, 0, begin_ns)
        first_week.score(70)
        for sync, usage in enumerate(first_week.list_usage()):
            simulation.forecaster.observe(sync * model.sync_period_ns, {"cpu": usage})
    else:
        simulation.forecaster = None
    for step in simulation.steps(2 * WEEK_NS, begin_ns):
        if step.t_ns >= WEEK_NS:
            builder.add(step)
    summary = builder.summary()
    return Score(summary.pod_hours, summary.lost, summary.scale_ups + summary.scale_downs)


def run_case(demand: Demand, start_up_s: int) -> tuple[Score, list[float]]:
    """Return the stock HPA's score, and Q, the relative cost and the relative rescales of each variant."""
    model = WorkloadModel(
        loads={"cpu": demand},
        start_up_ns=start_up_s * NANOSECONDS,
        start_up_usage=1 / demand.target,
        resolution_ns=30 * NANOSECONDS,
    )
    counted = StockModel(model, WEEK_NS - WARM_UP_NS, WEEK_NS, 2 * WEEK_NS)
    frontier = [counted.score(target) for target in TARGETS]
    stock = frontier[TARGETS.index(70)]
    scores = counted.score(70, window_s=1_800), run_floor(model, has_history=False), run_floor(model, has_history=True)
    ratios = [
        (compute_quality(score, frontier), score.pod_hours / stock.pod_hours, score.rescales / (stock.rescales or 1))
        for score in scores
    ]
    return stock, [ratio for variant in ratios for ratio in variant]


def print_row(*cells: str | float) -> None:
    sys.stdout.write(f"| {' | '.join(cell if isinstance(cell, str) else f'{cell:.2f}' for cell in cells)} |\n")
    sys.stdout.flush()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("traces", type=Path, help="directory of CSV files with 14 days of seconds,value")
    parser.add_argument("--jobs", type=int, help="processes (default: one per core)")
    args = parser.parse_args()
    directory = args.traces
    cases = []
    for path in sorted(directory.glob("*.csv")):
        try:
            cases += [(path.stem, load_trace(path), start_up_s) for start_up_s in (60, 180)]
        except (OSError, ValueError) as error:
            parser.error(f"{path}: {error}")
    if not cases:
        parser.error(f"no CSV files in {directory}")
    headers = ["Trace", "Start-up", "Stock pod-hours", "Stock unserved"]
    headers += [header for name in VARIANTS for header in (f"{name}: Q", "Cost", "Rescales")]
    print_row(*headers)
    print_row(*["---"] * len(headers))
    names, demands, start_ups_s = zip(*cases, strict=True)
    rows = []
    with ProcessPoolExecutor(args.jobs) as pool:
        results = pool.map(run_case, demands, start_ups_s)
        for name, start_up_s, (stock, ratios) in zip(names, start_ups_s, results, strict=True):
            print_row(name, f"{start_up_s} s", f"{stock.pod_hours:.0f}", f"{stock.unserved:.2%}", *ratios)
            rows.append(ratios)
    columns = list(zip(*rows, strict=True))
    print_row("**Mean**", *[""] * 3, *(geometric_mean(max(ratio, 0.1) for ratio in column) for column in columns))
    print_row("**Worst**", *[""] * 3, *(max(column) for column in columns))


if __name__ == "__main__":
    main()
