"""The options of `hpa-controller run`, built from its flags and validated before anything starts."""

import argparse
import socket
import uuid
from typing import Final

import msgspec

from controller.analysis.recording import flags as recording_flags
from controller.analysis.recording.flags import RecordSettings
from controller.api.gates import LATEST_VERSION, GateError, parse_gate_overrides, parse_gates, resolve_gates
from controller.api.sharding import Shard
from controller.api.spec import Settings
from controller.kube.retry import LEASE_JITTER
from controller.metrics.options import SourceSettings, source_settings
from controller.util.timestamps import NANOSECONDS

_KUBE_CONTROLLER_MANAGER_LEASE: Final = ("kube-system", "kube-controller-manager")


class OptionsError(ValueError):
    """A flag value or a combination of flags is invalid. The message names the flags."""


class Options(msgspec.Struct, frozen=True):
    """The parsed flags; `flags.py` describes each one. An empty string means that the flag is not set."""

    # Autoscaling
    algorithm: (
        Settings  # Without --emulated-version, VersionTracker replaces the gates once it knows the server version.
    )
    emulated_version: str
    feature_gates: str
    sync_period_s: float
    workers: int
    # Cluster access
    kubeconfig: str
    context: str
    master: str
    kube_api_qps: float
    kube_api_burst: int
    scale_reads: str
    namespaces: tuple[str, ...]
    # Other controllers
    shadow: bool
    foreign_writer_silence_periods: int
    modes_configmap: str
    # Leader election
    leader_elect: bool
    lease_duration_s: float
    renew_deadline_s: float
    retry_period_s: float
    lease_name: str
    lease_namespace: str
    identity: str
    # Observability
    metrics_address: str
    health_address: str
    introspection_address: str
    log_level: str
    log_format: str
    metrics_secure: bool
    metrics_cert_dir: str
    sync_log_mib: int
    record: RecordSettings | None = None
    # Checkpoints; None without --keep-history
    keep_history_interval_s: float | None = None
    # Large clusters; `shard` is None with --total-shards=1
    status_update_interval_s: float = 0.0
    min_sync_period_s: float = 3.0
    shard: Shard | None = None
    # Metrics sources
    sources: SourceSettings = SourceSettings()


def from_arguments(arguments: argparse.Namespace) -> Options:
    """Build and validate the options from parsed flags.

    Raises:
        OptionsError: A flag is invalid or conflicts with another flag.
    """
    flags = vars(arguments)
    emulated_version = flags["emulated_version"] or ""
    check_gates(flags["feature_gates"], emulated_version)
    gates = resolve_gates(emulated_version or LATEST_VERSION, parse_gate_overrides(flags["feature_gates"]))
    try:
        sources = source_settings(flags)
    except ValueError as error:
        raise OptionsError(str(error)) from error
    options = Options(
        algorithm=Settings(
            tolerance=flags["horizontal_pod_autoscaler_tolerance"],
            downscale_stabilization_ns=flags["horizontal_pod_autoscaler_downscale_stabilization"],
            cpu_initialization_period_ns=flags["horizontal_pod_autoscaler_cpu_initialization_period"],
            initial_readiness_delay_ns=flags["horizontal_pod_autoscaler_initial_readiness_delay"],
            gates=gates,
            safeguards=flags["safeguards"],
            algorithm=flags["algorithm"],
        ),
        emulated_version=emulated_version,
        feature_gates=flags["feature_gates"],
        sync_period_s=flags["horizontal_pod_autoscaler_sync_period"] / NANOSECONDS,
        workers=flags["concurrent_horizontal_pod_autoscaler_syncs"],
        kubeconfig=flags["kubeconfig"],
        context=flags["context"],
        master=flags["master"],
        kube_api_qps=flags["kube_api_qps"],
        kube_api_burst=flags["kube_api_burst"],
        scale_reads=flags["scale_reads"],
        leader_elect=flags["leader_elect"],
        lease_duration_s=flags["leader_elect_lease_duration"] / NANOSECONDS,
        renew_deadline_s=flags["leader_elect_renew_deadline"] / NANOSECONDS,
        retry_period_s=flags["leader_elect_retry_period"] / NANOSECONDS,
        lease_name=flags["leader_elect_resource_name"],
        lease_namespace=flags["leader_elect_resource_namespace"],
        identity=f"{socket.gethostname()}_{uuid.uuid4()}",
        metrics_address=flags["metrics_bind_address"],
        namespaces=flags["namespaces"],
        modes_configmap=flags["modes_configmap"],
        shadow=flags["shadow"],
        foreign_writer_silence_periods=flags["foreign_writer_silence_periods"],
        health_address=flags["health_probe_bind_address"],
        introspection_address=flags["introspection_bind_address"],
        log_level=flags["log_level"],
        log_format=flags["log_format"],
        record=recording_flags.from_flags(flags),
        sync_log_mib=flags["sync_log_mib"],
        metrics_secure=flags["metrics_secure"],
        metrics_cert_dir=flags["metrics_cert_dir"],
        keep_history_interval_s=flags["keep_history_interval"] / NANOSECONDS if flags["keep_history"] else None,
        sources=sources,
        status_update_interval_s=flags["status_update_interval"] / NANOSECONDS,
        min_sync_period_s=flags["min_sync_period"] / NANOSECONDS,
        shard=_build_shard(flags["shard"], flags["total_shards"]),
    )
    _validate(options)
    return options


def check_gates(feature_gates: str, version: str) -> None:
    """Raise `OptionsError` if `--feature-gates` is invalid for a version. If `version` is empty, check only syntax."""
    try:
        if version:
            parse_gates(feature_gates, version)
        else:
            parse_gate_overrides(feature_gates)
    except GateError as error:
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


def _build_shard(index: int, total: int) -> Shard | None:
    if index >= total:
        raise OptionsError(f"--shard={index} must be less than --total-shards={total}: shards are numbered from 0")
    return Shard(index, total) if total > 1 else None


def _validate(options: Options) -> None:
    if options.shard is not None and not options.leader_elect and not options.shadow:
        raise OptionsError("--total-shards needs Leases to keep shards from overlapping: remove --leader-elect=false")
    if options.metrics_secure != bool(options.metrics_cert_dir):
        missing = "--metrics-cert-dir" if options.metrics_secure else "--metrics-secure"
        raise OptionsError(f"--metrics-secure and --metrics-cert-dir must be set together: {missing} is missing")
    if options.shadow and options.keep_history_interval_s is not None:
        raise OptionsError("--keep-history writes ConfigMaps, but --shadow writes nothing: remove one of the flags")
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
