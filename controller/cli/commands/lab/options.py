"""Controller options for the lab, merged from the scenario and the flags after `--`."""

import argparse
from typing import Final

import msgspec

from controller.lab.scenario.model import Scenario
from controller.manager import options as settings
from controller.manager.flags import add_flags
from controller.manager.options import Options
from controller.metrics.options import FAMILIES, PROMETHEUS

_FLAGS: Final = {
    "sync_period": "--horizontal-pod-autoscaler-sync-period",
    "downscale_stabilization": "--horizontal-pod-autoscaler-downscale-stabilization",
    "cpu_initialization_period": "--horizontal-pod-autoscaler-cpu-initialization-period",
    "initial_readiness_delay": "--horizontal-pod-autoscaler-initial-readiness-delay",
}
_OF_THE_LAB: Final = "http://prometheus.lab.invalid"
"""A placeholder, because options are validated before the lab's Prometheus has a port."""

_ELSEWHERE: Final = ("kubeconfig", "context", "master")


def settings_for(scenario: Scenario, run_flags: tuple[str, ...]) -> Options:
    """Build the controller's options. Flags override the scenario. Apply `with_prometheus_url` to the result.

    Raises:
        OptionsError: The flags conflict or select another cluster.
    """
    from controller.cli.main import Parser  # noqa: PLC0415 - main imports the commands

    parser = Parser(prog="hpa-controller run", allow_abbrev=False)
    add_flags(parser)
    chosen = [f"{flag}={value}" for field, flag in _FLAGS.items() if (value := getattr(scenario.settings, field))]
    if scenario.settings.scale_to_zero is not None:
        chosen.append(f"--feature-gates=HPAScaleToZero={scenario.settings.scale_to_zero}")
    fixed = [
        "--leader-elect=false",
        *(f"--{name}-bind-address=0" for name in ("metrics", "health-probe")),
        "--introspection-bind-address=127.0.0.1:0",
    ]
    given = parser.parse_args(list(run_flags))
    for name in _ELSEWHERE:
        if getattr(given, name):
            raise settings.OptionsError(f"--{name} is not allowed: the controller always connects to the lab")
    sources = _of_prometheus(scenario, given)
    parsed: argparse.Namespace = parser.parse_args([*fixed, *chosen, *sources, *run_flags])
    return settings.from_arguments(parsed)


def pointed(run_settings: Options, prometheus_url: str) -> Options:
    """Point the options at the lab's Prometheus, unless the user configured another server."""
    server = run_settings.sources.prometheus
    if server is None or server.url != _OF_THE_LAB:
        return run_settings
    sources = msgspec.structs.replace(
        run_settings.sources, prometheus=msgspec.structs.replace(server, url=prometheus_url)
    )
    return msgspec.structs.replace(run_settings, sources=sources)


def asked_prometheus(run_settings: Options) -> str:
    """Describe which metric types are read from Prometheus, or return an empty string."""
    sources = run_settings.sources
    families = [family for family in FAMILIES if PROMETHEUS in sources.chain(family)]
    if sources.prometheus is None or not families:
        return ""
    return f"{' and '.join(families)} metrics from Prometheus at {sources.prometheus.url}"


def _of_prometheus(scenario: Scenario, given: argparse.Namespace) -> list[str]:
    """Return the flags needed to use the lab's Prometheus that the user has not set."""
    own = scenario.settings.prometheus
    found: list[str] = []
    overridden = {family for family, _ in given.metrics_source}
    families = [family for family in own.families if family not in overridden] if own else []
    found += [f"--metrics-source={family}={PROMETHEUS}" for family in families]
    by_rules = bool(families) or any(name == PROMETHEUS for _, name in given.metrics_source)
    if not by_rules and not given.allow_query_annotations:
        return []
    if not given.prometheus_url:
        found.append(f"--prometheus-url={_OF_THE_LAB}")
    if by_rules and own is not None and not given.prometheus_rules:
        found.append(f"--prometheus-rules={own.rules}")
    # Discover new series after each scrape. The timeout is long because --speed does not make requests faster.
    return [*found, f"--metrics-relist-interval={scenario.settings.scrape_interval}", "--prometheus-timeout=30s"]
