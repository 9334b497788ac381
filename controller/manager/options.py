"""The options of `hpa-controller run`. Each field declares its flag.

Flags shared with kube-controller-manager keep its names. The worker count, the QPS limit and the Lease have different
defaults.
"""

import argparse
import os
import socket
import uuid
from dataclasses import dataclass, field, fields
from typing import Any, Final

from controller.api import gates
from controller.api.extensions import ALGORITHMS, parse_safeguards
from controller.api.sharding import Shard
from controller.api.spec import Settings
from controller.kube.errors import ConfigurationError
from controller.kube.retry import LEASE_JITTER
from controller.manager.source_flags import SOURCE_FLAGS, build_source_settings
from controller.metrics.options import Family, SourceSettings
from controller.telemetry import log
from controller.util.flags import (
    AppendList,
    Flag,
    add_all,
    bind_address,
    count,
    go_bool,
    go_duration,
    go_seconds,
    namespace_list,
    non_negative_number,
    number,
    positive_int,
    read_fields,
    seconds,
)

_KUBE_CONTROLLER_MANAGER_LEASE: Final = ("kube-system", "kube-controller-manager")
_SERVABLE: Final[tuple[Family, ...]] = ("custom", "external")


class OptionsError(ConfigurationError):
    """A flag value or a combination of flags is invalid. The message names the flags."""


def _flag(*arguments: Any, section: str = "", **options: Any) -> Any:
    """Return a dataclass field that is set by a `Flag`. With `section`, the flag starts a new section of the help."""
    return field(metadata={"section": section, "flag": Flag(*arguments, **options)})


def _resolve_log_alias(name: str) -> str:
    return {"warn": "warning", "text": "console"}.get(name, name)


def _parse_verbosity(text: str) -> str:
    return "debug" if count(text) >= 4 else "info"  # noqa: PLR2004  # klog's debug level.


def _parse_api_groups(text: str) -> tuple[str, ...]:
    names = tuple(filter(None, text.split(",")))
    if not set(names) <= set(_SERVABLE):
        raise ValueError(f"invalid groups {text!r}: expected custom, external or custom,external")
    return names


@dataclass(frozen=True, kw_only=True)
class Options:
    """The parsed flags, in the order of the help. An empty string or None means that the flag is not set.

    Attributes:
        identity: The name of this process in the Lease.
    """

    sync_period_s: float = _flag(
        "--horizontal-pod-autoscaler-sync-period",
        go_seconds,
        "15s",
        "interval between syncs of each HPA",
        section="autoscaling",
    )
    downscale_stabilization_ns: int = _flag(
        "--horizontal-pod-autoscaler-downscale-stabilization",
        go_duration,
        "5m0s",
        "scale-down stabilization window for HPAs that do not set one in spec.behavior",
    )
    algorithm: str = _flag(
        "--algorithm",
        str,
        "standard",
        "algorithm for HPAs without the annotation; legacy scales like Kubernetes 1.5",
        choices=ALGORITHMS,
    )
    safeguards: tuple[str, ...] = _flag(
        "--safeguards",
        parse_safeguards,
        "none",
        "safeguards for HPAs without the annotation: all, none, or a list of rollout, owned-pods and outage",
        "LIST",
    )
    tolerance: float = _flag(
        "--horizontal-pod-autoscaler-tolerance",
        number,
        "0.1",
        "relative deviation of a metric from its target that does not trigger scaling",
        "RATIO",
    )
    cpu_initialization_period_ns: int = _flag(
        "--horizontal-pod-autoscaler-cpu-initialization-period",
        go_duration,
        "5m0s",
        "time after pod start during which CPU samples count only if they were taken while the pod was ready",
    )
    initial_readiness_delay_ns: int = _flag(
        "--horizontal-pod-autoscaler-initial-readiness-delay",
        go_duration,
        "30s",
        "time after pod start during which a change to unready is treated as part of startup",
    )
    workers: int = _flag(
        "--concurrent-horizontal-pod-autoscaler-syncs",
        positive_int,
        "64",
        "number of workers; an HPA that waits for slow metrics does not occupy a worker",
    )
    emulated_version: str | None = _flag(
        "--emulated-version",
        gates.parse_emulated_version,
        None,
        f"Kubernetes version whose HPA behavior to use: {gates.VERSION_RANGE} (default: follow the API server)",
        "VERSION",
    )
    feature_gates: str = _flag(
        "--feature-gates",
        str,
        "",
        "feature gates that override the defaults of the emulated version (repeatable): "
        f"{', '.join(gates.GATES)}, AllAlpha, AllBeta",
        "GATE=BOOL,…",
        action=AppendList,
    )

    sources: SourceSettings

    kubeconfig: str = _flag(
        "--kubeconfig",
        str,
        "",
        "path to a kubeconfig file (default: $KUBECONFIG, then ~/.kube/config, then the pod's ServiceAccount)",
        "FILE",
        section="cluster",
    )
    context: str = _flag("--context", str, "", "kubeconfig context to use (default: the current context)", "NAME")
    master: str = _flag("--master", str, "", "API server URL; overrides the kubeconfig", "URL")
    kube_api_qps: float = _flag(
        "--kube-api-qps",
        non_negative_number,
        "0",
        "requests per second, limited separately for scale reads, scale writes, status writes, events and each "
        "metrics API; 0 means no limit",
    )
    kube_api_burst: int = _flag("--kube-api-burst", positive_int, "30", "burst size for --kube-api-qps")
    kube_api_content_type: str = _flag(
        "--kube-api-content-type",
        str,
        "application/json",
        "content type of API requests; only JSON is supported",
        "TYPE",
        choices=["application/json"],
    )
    scale_reads: str = _flag(
        "--scale-reads",
        str,
        "cache",
        "where to read the scale of built-in workloads: informer caches, or the API server on every sync like "
        "kube-controller-manager",
        choices=("cache", "api"),
    )
    namespaces: tuple[str, ...] = _flag(
        "--namespaces",
        namespace_list,
        "",
        "comma-separated namespaces to watch (repeatable; default: all, which needs cluster-wide RBAC permissions)",
        action=AppendList,
    )

    shadow: bool = _flag(
        "--shadow",
        go_bool,
        "false",
        "write nothing, and compare this controller's decisions with those of the active HPA controller",
        section="running alongside another HPA controller",
    )
    foreign_writer_silence_periods: int = _flag(
        "--foreign-writer-silence-periods",
        count,
        "8",
        "number of sync periods to skip an HPA after another controller updates it; 0 disables the check",
    )

    leader_elect: bool = _flag(
        "--leader-elect",
        go_bool,
        "true",
        "acquire a Lease before writing, so that additional replicas can run as standbys",
        section="leader election",
    )
    lease_duration_s: float = _flag(
        "--leader-elect-lease-duration",
        go_seconds,
        "15s",
        "time that standbys wait after the leader's last renewal before they take over",
    )
    renew_deadline_s: float = _flag(
        "--leader-elect-renew-deadline",
        go_seconds,
        "10s",
        "time after its last renewal at which the leader stops writing",
    )
    retry_period_s: float = _flag(
        "--leader-elect-retry-period", go_seconds, "2s", "interval between attempts to acquire or renew the Lease"
    )
    resource_lock: str = _flag(
        "--leader-elect-resource-lock", str, "leases", "lock type; only leases is supported", "KIND", choices=["leases"]
    )
    lease_name: str = _flag("--leader-elect-resource-name", str, "hpa-controller", "name of the Lease", "NAME")
    lease_namespace: str = _flag(
        "--leader-elect-resource-namespace",
        str,
        "",
        "namespace of the Lease (default: the namespace of the pod or the kubeconfig context)",
        "NAMESPACE",
    )

    status_update_budget: float = _flag(
        "--status-update-budget",
        non_negative_number,
        "20",
        "status updates per second that only move a metric by less than a tenth of its target; "
        "other changes are always written at once; 0 is unlimited",
        section="large clusters",
    )
    min_sync_period_s: float = _flag(
        "--min-sync-period", seconds, "3s", "lower bound for the hpa-controller.io/sync-period annotation"
    )
    shard_index: int = _flag("--shard", count, "0", "index of this instance's shard, starting at 0")
    total_shards: int = _flag(
        "--total-shards", positive_int, "1", "number of shards that divide the namespaces among them"
    )

    metrics_address: str = _flag(
        "--metrics-bind-address",
        bind_address,
        ":8080",
        "listen address for /metrics; 0 disables it",
        section="monitoring",
    )
    metrics_secure: bool = _flag(
        "--metrics-secure",
        go_bool,
        "false",
        "serve /metrics over TLS and require a bearer token with permission to get the non-resource URL /metrics",
    )
    metrics_cert_dir: str = _flag(
        "--metrics-cert-dir", str, "", "directory with tls.crt and tls.key for --metrics-secure", "DIR"
    )
    health_address: str = _flag(
        "--health-probe-bind-address",
        bind_address,
        ":8081",
        "listen address for /healthz, /livez and /readyz; 0 disables it",
    )
    introspection_address: str = _flag(
        "--introspection-bind-address",
        bind_address,
        "127.0.0.1:8082",
        "listen address for the endpoints that kubectl hpa reads, which have no authentication; 0 disables it",
    )
    sync_log_mib: int = _flag(
        "--sync-log-mib", positive_int, "20", "memory in MiB for the past syncs that `explain` and the dashboard show"
    )
    log_level: str = _flag("--log-level", _resolve_log_alias, "info", "minimum log level", choices=tuple(log.LEVELS))
    log_format: str = _flag(
        "--log-format",
        _resolve_log_alias,
        "json",
        "log output format; text is the same as console",
        choices=log.FORMATS,
    )

    metrics_api_address: str = _flag(
        "--metrics-api-bind-address",
        bind_address,
        "0",
        "listen address for serving the metrics of all sources except api as an aggregated API; 0 disables it",
        section="serving the metrics APIs",
    )
    metrics_api_cert_dir: str = _flag(
        "--metrics-api-cert-dir", str, "", "directory with tls.crt and tls.key for the metrics APIs", "DIR"
    )
    metrics_api_groups: tuple[str, ...] = _flag(
        "--metrics-api-groups",
        _parse_api_groups,
        "",
        "metrics APIs to serve: custom, external or both (default: each one that has something to serve)",
        "LIST",
    )

    identity: str

    @property
    def settings(self) -> Settings:
        """The algorithm's settings. Without `--emulated-version`, `VersionTracker` replaces the gates at startup."""
        version = self.emulated_version or gates.DEFAULT_VERSION
        overrides = gates.parse_gate_overrides(self.feature_gates)
        values = {name: getattr(self, name) for name in Settings.__struct_fields__ if name != "gates"}
        return Settings(gates=gates.resolve_gates(version, overrides), **values)

    @property
    def served_families(self) -> tuple[Family, ...]:
        """The families whose metrics API this process serves."""
        requested = (self.metrics_api_groups or _SERVABLE) if self.metrics_api_cert_dir else ()
        serves_queries = self.serves_annotations or bool(self.sources.queries_file)
        empty = () if serves_queries else self.sources.from_apis
        return tuple(family for family in _SERVABLE if family in requested and family not in empty)

    @property
    def serves_annotations(self) -> bool:
        """Whether the served metrics APIs include annotated queries. A shard knows only some of the HPAs."""
        return bool(self.metrics_api_cert_dir) and self.sources.query_annotations and self.shard is None

    @property
    def shard(self) -> Shard | None:
        """The shard of this process, or None with `--total-shards=1`."""
        return Shard(self.shard_index, self.total_shards) if self.total_shards > 1 else None


_FLAGS: Final[dict[str, Flag]] = {item.name: item.metadata["flag"] for item in fields(Options) if item.metadata}
_VERBOSITY: Final = Flag(
    "-v --v",
    _parse_verbosity,
    None,
    "log verbosity, as in kube-controller-manager: 0 to 3 mean info, 4 and above mean debug",
    "NUMBER",
    dest="log_level",
)


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add all flags of `run` to `parser`."""
    for item in fields(Options):
        if title := item.metadata.get("section"):
            group = parser.add_argument_group(title)
        if item.name in _FLAGS:
            _FLAGS[item.name].add_to(group)
        if item.name == "sources":
            add_all(parser.add_argument_group("metrics sources"), SOURCE_FLAGS)
        if item.name == "log_format":
            _VERBOSITY.add_to(group)


def from_arguments(args: argparse.Namespace) -> Options:
    """Build and validate the options from parsed flags.

    Raises:
        OptionsError: A flag is invalid or conflicts with another flag.
    """
    try:
        sources = build_source_settings(args)
    except ValueError as error:
        raise OptionsError(str(error)) from error
    # Commands find the leader's pod by this name. On the host network, a pod has the node's hostname.
    identity = f"{os.environ.get('POD_NAME') or socket.gethostname()}_{uuid.uuid4()}"
    options = Options(**read_fields(_FLAGS, args), sources=sources, identity=identity)
    _validate(options)
    return options


def get_builtin_flags() -> dict[str, Flag]:
    """Return the flags that kube-controller-manager has too and that affect decisions, by field of `Options`."""
    prefixes = ("--horizontal-pod-autoscaler-", "--emulated-version", "--feature-gates")
    return {name: flag for name, flag in _FLAGS.items() if flag.names[0].startswith(prefixes)}


def check_gates(feature_gates: str, version: str | None) -> None:
    """Raise `OptionsError` if `--feature-gates` is invalid for a version. If `version` is None, check only syntax."""
    try:
        if version:
            gates.parse_gates(feature_gates, version)
        else:
            gates.parse_gate_overrides(feature_gates)
    except gates.GateError as error:
        raise OptionsError(f"--feature-gates: {error}") from error


def check_lease(namespace: str, name: str) -> None:
    """Raise `OptionsError` if the Lease has no name or belongs to kube-controller-manager."""
    if not name:
        raise OptionsError("--leader-elect-resource-name is empty: name a Lease, or set --leader-elect=false")
    if (namespace, name) == _KUBE_CONTROLLER_MANAGER_LEASE:
        raise OptionsError(
            "--leader-elect-resource-name: kube-system/kube-controller-manager is the control plane's own Lease, and "
            "holding it would stop every built-in controller: choose another name"
        )


def _validate_metrics_api(options: Options) -> None:
    is_enabled = options.metrics_api_address not in ("", "0")
    if is_enabled != bool(options.metrics_api_cert_dir) or (options.metrics_api_groups and not is_enabled):
        raise OptionsError("to serve the metrics APIs, set both --metrics-api-bind-address and --metrics-api-cert-dir")
    served = options.served_families
    if is_enabled and (missing := sorted(set(options.metrics_api_groups or served or _SERVABLE) - set(served))):
        raise OptionsError(
            f"the {missing[0]} metrics API has nothing to serve: set --prometheus-url, or add a source such as "
            f"--metrics-source={missing[0]}=prometheus"
        )
    if served and options.namespaces:
        raise OptionsError("a metrics API serves the whole cluster: remove --namespaces or --metrics-api-bind-address")
    if "custom" in served and options.shard is not None:
        raise OptionsError(
            "the custom metrics API needs the pods of all namespaces, but a shard caches only its own: "
            "remove --total-shards, or set --metrics-api-groups=external"
        )


def _validate(options: Options) -> None:
    _validate_metrics_api(options)
    check_gates(options.feature_gates, options.emulated_version)
    if (index := options.shard_index) >= (total := options.total_shards):
        raise OptionsError(f"--shard={index} must be less than --total-shards={total}: shards are numbered from 0")
    if options.shard is not None and not options.leader_elect and not options.shadow:
        raise OptionsError("--total-shards needs Leases to keep shards from overlapping: remove --leader-elect=false")
    if options.metrics_secure != bool(options.metrics_cert_dir):
        missing = "--metrics-cert-dir" if options.metrics_secure else "--metrics-secure"
        raise OptionsError(f"--metrics-secure and --metrics-cert-dir must be set together: {missing} is missing")
    if not options.leader_elect:
        return
    # The Lease stores its duration in whole seconds, and other replicas take over after that time.
    if int(options.lease_duration_s) <= options.renew_deadline_s:
        raise OptionsError(
            "--leader-elect-lease-duration must be longer than --leader-elect-renew-deadline, in whole seconds"
        )
    if options.renew_deadline_s <= options.retry_period_s * (1.0 + LEASE_JITTER):
        raise OptionsError(
            f"--leader-elect-renew-deadline must be longer than {1.0 + LEASE_JITTER:g} × "
            "--leader-elect-retry-period, to allow for jitter"
        )
    check_lease(options.lease_namespace, options.lease_name)
