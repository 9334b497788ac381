"""The flags of `hpa-controller run`.

Flags shared with kube-controller-manager keep its names. The worker count, the QPS limit and the Lease have different
defaults.
"""

import argparse

from controller.analysis.recording import flags as recording_flags
from controller.api.extensions import ALGORITHMS, parse_safeguards
from controller.api.gates import GATES, RELEASES, parse_emulated_version
from controller.metrics.options import add_source_flags
from controller.telemetry import log
from controller.util.flags import (
    AppendList,
    add_flag,
    add_switch,
    bind_address,
    count,
    duration,
    json_only,
    leases_only,
    namespaces,
    non_negative_number,
    positive_duration,
    positive_int,
    ratio,
)


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add all flags of `run` to `parser`."""
    _add_algorithm_flags(parser)
    add_source_flags(parser)
    _add_cluster_flags(parser)
    _add_coexistence_flags(parser)
    _add_lease_flags(parser)
    _add_scalability_flags(parser)
    _add_monitoring_flags(parser)
    recording_flags.add_flags(parser)
    _add_history_flags(parser)


def _add_algorithm_flags(parser: argparse.ArgumentParser) -> None:
    algorithm = parser.add_argument_group("autoscaling")
    add_flag(
        algorithm,
        "--horizontal-pod-autoscaler-sync-period",
        positive_duration,
        "15s",
        "interval between syncs of each HPA",
    )
    add_flag(
        algorithm,
        "--horizontal-pod-autoscaler-downscale-stabilization",
        duration,
        "5m0s",
        "scale-down stabilization window for HPAs that do not set one in spec.behavior",
    )
    algorithm.add_argument(
        "--algorithm",
        choices=ALGORITHMS,
        default="standard",
        help="algorithm for HPAs without the annotation; legacy scales like Kubernetes 1.5 (default standard)",
    )
    add_flag(
        algorithm,
        "--safeguards",
        _parse_safeguards,
        "none",
        "safeguards for HPAs without the annotation: all, none, or a list of rollout, owned-pods and outage",
        "LIST",
    )
    add_flag(
        algorithm,
        "--horizontal-pod-autoscaler-tolerance",
        ratio,
        "0.1",
        "relative deviation of a metric from its target that does not trigger scaling",
    )
    add_flag(
        algorithm,
        "--horizontal-pod-autoscaler-cpu-initialization-period",
        duration,
        "5m0s",
        "time after pod start during which CPU samples count only if they were taken while the pod was ready",
    )
    add_flag(
        algorithm,
        "--horizontal-pod-autoscaler-initial-readiness-delay",
        duration,
        "30s",
        "time after pod start during which a change to unready is treated as part of startup",
    )
    add_flag(
        algorithm,
        "--concurrent-horizontal-pod-autoscaler-syncs",
        positive_int,
        "64",
        "number of workers; an HPA that waits for slow metrics does not occupy a worker",
    )
    algorithm.add_argument(
        "--emulated-version",
        type=parse_emulated_version,
        metavar="VERSION",
        help=f"Kubernetes version whose HPA behavior to use: {' or '.join(RELEASES)} (default: follow the API server)",
    )
    add_flag(
        algorithm,
        "--feature-gates",
        str,
        "",
        f"feature gates that override the defaults of the emulated version (repeatable): {', '.join(GATES)}, AllAlpha,"
        " AllBeta",
        "GATE=BOOL,…",
        AppendList,
    )


def _add_cluster_flags(parser: argparse.ArgumentParser) -> None:
    cluster = parser.add_argument_group("cluster")
    add_flag(
        cluster,
        "--kubeconfig",
        str,
        "",
        "path to a kubeconfig file (default: $KUBECONFIG, then ~/.kube/config, then the pod's ServiceAccount)",
        "FILE",
    )
    add_flag(cluster, "--context", str, "", "kubeconfig context to use (default: the current context)", "NAME")
    add_flag(cluster, "--master", str, "", "API server URL; overrides the kubeconfig", "URL")
    add_flag(
        cluster,
        "--kube-api-qps",
        non_negative_number,
        "0",
        "requests per second, limited separately for scale reads, scale writes, status writes, events and each "
        "metrics API; 0 means no limit",
    )
    add_flag(cluster, "--kube-api-burst", positive_int, "30", "burst size for --kube-api-qps")
    add_flag(
        cluster,
        "--kube-api-content-type",
        json_only,
        "application/json",
        "content type of API requests; only JSON is supported",
    )
    cluster.add_argument(
        "--scale-reads",
        choices=("cache", "api"),
        default="cache",
        help="where to read the scale of built-in workloads: informer caches, or the API server on every sync like "
        "kube-controller-manager (default cache)",
    )
    add_flag(
        cluster,
        "--namespaces",
        namespaces,
        "",
        "comma-separated namespaces to watch (repeatable; default: all, which needs cluster-wide RBAC permissions)",
        action=AppendList,
    )


def _add_lease_flags(parser: argparse.ArgumentParser) -> None:
    lease = parser.add_argument_group("leader election")
    add_switch(
        lease,
        "--leader-elect",
        "acquire a Lease before writing, so that additional replicas can run as standbys",
        default=True,
    )
    add_flag(
        lease,
        "--leader-elect-lease-duration",
        positive_duration,
        "15s",
        "time that standbys wait after the leader's last renewal before they take over",
    )
    add_flag(
        lease,
        "--leader-elect-renew-deadline",
        positive_duration,
        "10s",
        "time after its last renewal at which the leader stops writing",
    )
    add_flag(
        lease,
        "--leader-elect-retry-period",
        positive_duration,
        "2s",
        "interval between attempts to acquire or renew the Lease",
    )
    add_flag(lease, "--leader-elect-resource-lock", leases_only, "leases", "lock type; only leases is supported")
    add_flag(lease, "--leader-elect-resource-name", str, "hpa-controller", "name of the Lease", "NAME")
    add_flag(
        lease,
        "--leader-elect-resource-namespace",
        str,
        "",
        "namespace of the Lease (default: the namespace of the pod or the kubeconfig context)",
        "NAMESPACE",
    )


def _add_scalability_flags(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("large clusters")
    add_flag(
        group,
        "--status-update-interval",
        duration,
        "0s",
        "minimum interval between status writes that only move a metric by less than a tenth of its target; "
        "0 writes every change",
    )
    add_flag(
        group,
        "--min-sync-period",
        positive_duration,
        "3s",
        "lower bound for the hpa-controller.io/sync-period annotation",
    )
    add_flag(group, "--shard", count, "0", "index of this instance's shard, starting at 0")
    add_flag(group, "--total-shards", positive_int, "1", "number of shards that divide the namespaces among them")


def _add_coexistence_flags(parser: argparse.ArgumentParser) -> None:
    coexistence = parser.add_argument_group("running alongside another HPA controller")
    add_switch(
        coexistence,
        "--shadow",
        "write nothing, and compare this controller's decisions with those of the active HPA controller",
        default=False,
    )
    add_flag(
        coexistence,
        "--foreign-writer-silence-periods",
        count,
        "8",
        "number of sync periods to skip an HPA after another controller updates it; 0 disables the check",
    )

    add_flag(
        coexistence,
        "--modes-configmap",
        str,
        "",
        "ConfigMap in the Lease's namespace that sets the mode (write, shadow or freeze) in the keys mode and "
        "mode.NAMESPACE; edit it with `promote`, `demote` and `freeze`, without a restart",
        "NAME",
    )


def _add_monitoring_flags(parser: argparse.ArgumentParser) -> None:
    monitoring = parser.add_argument_group("monitoring")
    add_flag(monitoring, "--metrics-bind-address", bind_address, ":8080", "listen address for /metrics; 0 disables it")
    _add_secure_flags(monitoring)
    add_flag(
        monitoring,
        "--health-probe-bind-address",
        bind_address,
        ":8081",
        "listen address for /healthz, /livez and /readyz; 0 disables it",
    )
    add_flag(
        monitoring,
        "--introspection-bind-address",
        bind_address,
        "127.0.0.1:8082",
        "listen address for the dashboard and the CLI's endpoints, which have no authentication; 0 disables it",
    )
    add_flag(
        monitoring,
        "--sync-log-mib",
        positive_int,
        "20",
        "memory in MiB for the recent syncs that `explain` and the dashboard show",
    )
    monitoring.add_argument(
        "--log-level",
        type=lambda name: {"warn": "warning"}.get(name, name),
        choices=tuple(log.LEVELS),
        default="info",
        help="minimum log level (default info)",
    )
    monitoring.add_argument(
        "-v",
        "--v",
        type=_parse_verbosity,
        dest="log_level",
        default=argparse.SUPPRESS,
        metavar="NUMBER",
        help="log verbosity, as in kube-controller-manager: 0 to 3 mean info, 4 and above mean debug",
    )
    monitoring.add_argument(
        "--log-format",
        type=lambda name: {"text": "console"}.get(name, name),
        choices=log.FORMATS,
        default="json",
        help="log output format; text is the same as console (default json)",
    )


def _add_history_flags(parser: argparse.ArgumentParser) -> None:
    history = parser.add_argument_group("checkpoints")
    add_switch(
        history,
        "--keep-history",
        "checkpoint recommendations and scale events to ConfigMaps in the Lease's namespace, so that stabilization "
        "windows and scaling policies survive restarts",
        default=False,
    )
    add_flag(
        history,
        "--keep-history-interval",
        positive_duration,
        "10s",
        "minimum interval between writes of each checkpoint ConfigMap (one per 320 HPAs)",
    )


def _add_secure_flags(monitoring: argparse._ArgumentGroup) -> None:
    add_switch(
        monitoring,
        "--metrics-secure",
        "serve /metrics over TLS and require a bearer token with permission to get the non-resource URL /metrics",
        default=False,
    )
    add_flag(
        monitoring, "--metrics-cert-dir", str, "", "directory with tls.crt and tls.key for --metrics-secure", "DIR"
    )


def _parse_verbosity(text: str) -> str:
    return "debug" if count(text) >= 4 else "info"  # noqa: PLR2004  # klog's debug level.


def _parse_safeguards(text: str) -> tuple[str, ...]:
    try:
        return parse_safeguards(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
