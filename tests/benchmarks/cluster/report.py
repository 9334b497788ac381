"""Benchmark results and their Markdown tables."""

import math
from collections.abc import Iterable, Iterator
from statistics import linear_regression, median

import msgspec

from tests.benchmarks.cluster.cases import BUILT_IN, DEFAULTS, FAST, SHARDED

_HPAS_PER_SHARD = 10_000
_CORES_PER_SHARD = 0.8
_SHARDS_MAX = 32


class ProcessUsage(msgspec.Struct):
    """The average CPU and peak memory of one process. `hpas` is 0 for the built-in controller."""

    hpas: int
    cores: float
    memory_mib: float


class Result(msgspec.Struct):
    """The measurements of one case, as defined in docs/concepts/performance.md. NaN means not applicable."""

    hpas: int
    period_s: float
    processes: list[ProcessUsage]
    server_cores: float
    syncs_per_s: float
    requests_per_sync: float
    reads_per_sync: float
    audited_interval_s: float
    reported_interval_s: float
    reaction_median_s: float
    reaction_p99_s: float
    status_writes_per_sync: float = math.nan
    burst_s: float = math.nan

    @property
    def cpu_per_sync_ms(self) -> float:
        """The CPU time of all shards per successful sync."""
        return 1000 * sum(process.cores for process in self.processes) / self.syncs_per_s

    @property
    def memory_mib(self) -> float:
        """The sum of the shards' peak memory."""
        return sum(process.memory_mib for process in self.processes)


_ROWS = {
    "syncs_per_s": ("Syncs per second", ".0f"),
    "cpu_per_sync_ms": ("CPU per sync (ms)", ".2f"),
    "memory_mib": ("Peak memory (MiB)", ".0f"),
    "server_cores": ("API server CPU (cores)", ".2f"),
    "requests_per_sync": ("Requests per sync", ".3f"),
    "status_writes_per_sync": ("Status writes per sync", ".3f"),
    "reads_per_sync": ("Reads per sync", ".3f"),
    "audited_interval_s": ("p99 sync interval, audit log (s)", ".1f"),
    "reported_interval_s": ("p99 sync interval, reported bound (s)", ".1f"),
    "reaction_median_s": ("Median reaction time (s)", ".1f"),
    "reaction_p99_s": ("p99 reaction time (s)", ".1f"),
    "burst_s": ("Time to rescale all HPAs after a common load step (s)", ".1f"),
}
# Each target limits a measurement to a multiple of a field of the built-in controller's result.
_TARGETS = {
    "small": ((DEFAULTS, "status_writes_per_sync", 1, "status_writes_per_sync"),),
    "medium": (
        (DEFAULTS, "cpu_per_sync_ms", 0.5, "cpu_per_sync_ms"),
        (DEFAULTS, "memory_mib", 1, "memory_mib"),
        (DEFAULTS, "burst_s", 1, "burst_s"),
        (FAST, "reaction_median_s", 1 / 3, "reaction_median_s"),
        (FAST, "reported_interval_s", 17 / 15, "period_s"),
    ),
    "noisy": (
        (DEFAULTS, "cpu_per_sync_ms", 0.7, "cpu_per_sync_ms"),
        (DEFAULTS, "reported_interval_s", 17 / 15, "period_s"),
    ),
    "large": (
        (DEFAULTS, "requests_per_sync", 1 / 15, "requests_per_sync"),
        (DEFAULTS, "cpu_per_sync_ms", 0.5, "cpu_per_sync_ms"),
        (DEFAULTS, "reported_interval_s", 17 / 15, "period_s"),
        (DEFAULTS, "reaction_p99_s", 17 / 15, "period_s"),
    ),
}
_EQUAL_WITHIN = 0.03
"""The target for status writes is equality. Syncs at the edges of the window are counted by only one of two sources."""


def render_suite(suite: str, results: dict[str, Result]) -> str:
    """Render the tables for one or more results, keyed by case name."""
    hpas = next(iter(results.values())).hpas
    rows = [
        (label, *(format_value(getattr(result, field), spec) for result in results.values()))
        for field, (label, spec) in _ROWS.items()
    ]
    parts = [
        f"### {hpas:,} HPAs{' with noisy metrics' if suite == 'noisy' else ''}",
        render_table(("Measurement", *results), rows),
        render_table(("Case", "Target", "Limit", "Measured", "Met"), _check_targets(suite, results)),
    ]
    sharded = [results[case.name].processes for case in (DEFAULTS, *SHARDED) if case.name in results]
    if len(sharded) > 1:
        parts += _render_shards(sharded, hpas)
    return "\n\n".join(parts) + "\n"


def render_medians(runs: list[dict[str, Result]]) -> str:
    """Render the median and range of several runs of the same cases. Each CPU ratio is taken within one run."""
    names = list(runs[0])
    rows = []
    for field, (label, spec) in _ROWS.items():
        cells = [_format_median([getattr(run[name], field) for run in runs], spec) for name in names]
        rows.append((label, *cells))
    ratios = [[run[name].cpu_per_sync_ms / run[BUILT_IN.name].cpu_per_sync_ms for run in runs] for name in names]
    rows.append(("CPU per sync, relative to built-in", *(_format_median(values, ".2f") for values in ratios)))
    return f"### Median and range of {len(runs)} runs\n\n{render_table(('Measurement', *names), rows)}\n"


def _format_median(values: list[float], spec: str) -> str:
    low, middle, high = (format_value(statistic(values), spec) for statistic in (min, median, max))
    return middle if low == high else f"{middle} ({low} to {high})"


def _check_targets(suite: str, results: dict[str, Result]) -> Iterator[tuple[str, ...]]:
    for case, field, factor, baseline in _TARGETS[suite]:
        label, spec = _ROWS[field]
        if not {case.name, BUILT_IN.name} <= results.keys():
            yield case.name, label, "–", "–", "not measured"
            continue
        value = getattr(results[case.name], field)
        limit = factor * getattr(results[BUILT_IN.name], baseline)
        basis = f"{factor:.3g} × {'period' if baseline == 'period_s' else 'built-in'}"
        is_met = math.isfinite(value) and value <= limit
        if field == "status_writes_per_sync":
            is_met = math.isclose(value, limit, rel_tol=_EQUAL_WITHIN)
            basis = f"built-in ± {_EQUAL_WITHIN:.0%}"
        yield (
            case.name,
            label,
            f"{format_value(limit, spec)} ({basis})",
            format_value(value, spec),
            "yes" if is_met else "**no**",
        )


def _render_shards(runs: list[list[ProcessUsage]], measured_hpas: int) -> Iterator[str]:
    yield "### Usage per shard"
    yield render_table(
        ("Shards", "Shard", "HPAs", "CPU (cores)", "Peak memory (MiB)"),
        (
            (len(run), index, f"{usage.hpas:,}", f"{usage.cores:.2f}", f"{usage.memory_mib:.0f}")
            for run in runs
            for index, usage in enumerate(run)
        ),
    )
    usages = [usage for run in runs for usage in run]
    cpu = linear_regression([usage.hpas for usage in usages], [usage.cores for usage in usages])
    memory = linear_regression([usage.hpas for usage in usages], [usage.memory_mib for usage in usages])
    rows = []
    for hpas in (10_000, 20_000, 50_000, 100_000):
        for shards in range(hpas // _HPAS_PER_SHARD, _SHARDS_MAX + 1):
            cores = cpu.slope * hpas / shards + max(0, cpu.intercept) * hpas / measured_hpas
            if cores <= _CORES_PER_SHARD:
                break
        memory_mib = memory.slope * hpas / shards + memory.intercept
        rows.append((f"{hpas:,}", shards, f"{cores:.2f}", f"{memory_mib:.0f}"))
    yield "### Sizing (extrapolation)"
    yield (
        "These figures are **extrapolated, not measured**, from a linear fit of the usage per shard. They assume the\n"
        "default status budget, balanced shards and an API server that keeps up. A shard's fixed CPU cost is\n"
        "assumed to grow with the cluster, because it includes dropping the watch events of other shards.\n"
        f"The table aims for at most {_HPAS_PER_SHARD:,} HPAs and {_CORES_PER_SHARD} cores per shard."
    )
    yield render_table(("HPAs", "Shards", "CPU per shard (cores)", "Memory per shard (MiB)"), rows)


def format_value(value: float, spec: str) -> str:
    if math.isnan(value):
        return "–"
    return "beyond the window" if math.isinf(value) else format(value, spec)


def render_table(headers: tuple[str, ...], rows: Iterable[Iterable[object]]) -> str:
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in (headers, ["---"] * len(headers), *rows))
