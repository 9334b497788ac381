"""Flags and settings for metrics sources."""

import argparse
import re
from collections.abc import Mapping
from typing import Any, Final, Literal

import msgspec

from controller.api.annotations import ANNOTATION
from controller.metrics.prometheus.server_settings import ServerSettings, check_settings
from controller.util.flags import add_flag, add_switch, duration, seconds
from controller.util.timestamps import NANOSECONDS

Family = Literal["resource", "custom", "external"]
FAMILIES: Final[tuple[Family, ...]] = ("resource", "custom", "external")
API: Final = "api"
PROMETHEUS: Final = "prometheus"
HTTP_JSON: Final = "http-json"
HEAPSTER: Final = "heapster"
BUILT_IN: Final = (API, PROMETHEUS, HEAPSTER, HTTP_JSON)
_NAME: Final = re.compile(r"[A-Za-z0-9_-]+")
_OPTION: Final = re.compile(r"([A-Za-z0-9_-]+)\.([^=\s]+)=(.*)", re.DOTALL)
_HEADER: Final = re.compile(r"([^=\s]+)=(.*)")
_DEFAULTS: Final = {"prometheus_timeout": 10.0, "prometheus_concurrency": 20, "prometheus_sample_times": True}
"""The non-empty defaults of the --prometheus-* flags."""


class SourceSettings(msgspec.Struct, frozen=True):
    """The configuration of all metrics sources.

    Attributes:
        chains: Source names by metric family, in fallback order.
        prometheus: The Prometheus connection, if configured.
        rules_file: The path of the prometheus-adapter rules, or empty.
        relist_s: The interval of Prometheus series discovery.
        series_age_max_s: How far back series discovery looks.
        options: Options of http-json and plug-ins, by source name.
        query_annotations: Whether HPAs may supply PromQL in an annotation.
        sample_times: Whether to query Prometheus for sample timestamps.
        sample_age_max_s: Older samples count as missing. 0 disables the limit.
    """

    chains: Mapping[str, tuple[str, ...]] = {}
    prometheus: ServerSettings | None = None
    rules_file: str = ""
    relist_s: float = 60.0
    series_age_max_s: float = 600.0
    options: Mapping[str, Mapping[str, str]] = {}
    query_annotations: bool = False
    sample_times: bool = True
    sample_age_max_s: float = 0.0

    def chain(self, family: Family) -> tuple[str, ...]:
        """Return the source names of a family. The default is its Kubernetes metrics API."""
        return self.chains.get(family, (API,))

    @property
    def from_apis(self) -> tuple[Family, ...]:
        """The families whose sources include the Kubernetes metrics API."""
        return tuple(family for family in FAMILIES if API in self.chain(family))

    @property
    def uses_prometheus(self) -> bool:
        """Whether any family uses the Prometheus source."""
        return any(PROMETHEUS in self.chain(family) for family in FAMILIES)


def add_source_flags(parser: argparse.ArgumentParser) -> None:
    """Add the metrics source flags. Flags that prometheus-adapter also has use the same names."""
    group = parser.add_argument_group("metrics sources")
    group.add_argument(
        "--metrics-source",
        type=_parse_source,
        action="append",
        default=[],
        metavar="FAMILY=NAME",
        help=f"source for a metric family ({', '.join(FAMILIES)}): {', '.join(BUILT_IN)} or a plug-in name. "
        "Repeat to add fallbacks for metrics that earlier sources do not provide (default api)",
    )
    group.add_argument(
        "--metrics-source-option",
        type=_parse_option,
        action="append",
        default=[],
        metavar="NAME.KEY=VALUE",
        help="option for http-json or a plug-in (repeatable)",
    )
    for name, default, text in (
        (
            "--allow-query-annotations",
            False,
            f"allow PromQL in the {ANNOTATION} annotation; queries are restricted to the HPA's namespace",
        ),
        ("--prometheus-sample-times", True, "send extra Prometheus queries to determine the age of samples"),
    ):
        add_switch(group, name, text, default=default)
    add_flag(
        group,
        "--max-sample-age",
        duration,
        "0s",
        "treat samples as missing if they are older than this or have no timestamp; 0 disables the limit",
    )
    add_prometheus_flags(group)
    add_flag(group, "--metrics-relist-interval", seconds, "1m0s", "interval of Prometheus series discovery")


def add_prometheus_flags(group: argparse._ArgumentGroup) -> None:
    """Add the flags for the connection to Prometheus and for its rules."""
    add_server_flags(group)
    add_flag(
        group,
        "--prometheus-rules",
        str,
        "",
        "prometheus-adapter rules: its config file, Helm values or manifests",
        "FILE",
    )
    add_switch(group, "--prometheus-nan-as-zero", "read NaN as 0, as prometheus-adapter does", default=False)
    add_flag(group, "--metrics-max-age", seconds, "10m0s", "how far back Prometheus series discovery looks")


def add_server_flags(group: argparse._ArgumentGroup) -> None:
    """Add the flags for the connection to Prometheus."""
    for name, metavar, text in (
        ("--prometheus-url", "URL", "URL of Prometheus or a compatible server"),
        ("--prometheus-token-file", "FILE", "file containing a bearer token for Prometheus"),
        ("--prometheus-username", "NAME", "username for Prometheus basic authentication"),
        ("--prometheus-password-file", "FILE", "file containing the password for Prometheus basic authentication"),
        ("--prometheus-ca-file", "FILE", "CA bundle for verifying Prometheus, instead of the system CAs"),
        ("--prometheus-client-tls-cert-file", "FILE", "client certificate for Prometheus"),
        ("--prometheus-client-tls-key-file", "FILE", "private key of the Prometheus client certificate"),
    ):
        add_flag(group, name, str, "", text, metavar)
    for name, metavar, text in (
        (
            "--prometheus-header",
            "NAME=VALUE",
            "header for Prometheus requests, such as X-Scope-OrgID=team-a (repeatable)",
        ),
        ("--prometheus-header-file", "NAME=FILE", "header for Prometheus requests, read from a file (repeatable)"),
    ):
        group.add_argument(name, type=_parse_header, action="append", default=[], metavar=metavar, help=text)
    add_flag(
        group,
        "--prometheus-timeout",
        seconds,
        "10s",
        "timeout of a Prometheus query",
    )
    add_flag(
        group,
        "--prometheus-concurrency",
        _parse_concurrency,
        "20",
        "maximum concurrent Prometheus queries, not counting up to 4 retries of queries that timed out",
        "NUMBER",
    )


def source_settings(flags: Mapping[str, Any]) -> SourceSettings:
    """Build the settings from parsed flags. Raise ValueError for an invalid combination."""
    chains: dict[str, tuple[str, ...]] = {}
    for family, name in flags["metrics_source"]:
        if name in chains.get(family, ()):
            raise ValueError(f"--metrics-source: {family}={name} is specified more than once")
        chains[family] = (*chains.get(family, ()), name)
    configurable = {name for names in chains.values() for name in names} - {API, PROMETHEUS, HEAPSTER}
    options: dict[str, dict[str, str]] = {}
    for name, key, value in flags["metrics_source_option"]:
        if name not in configurable:
            raise ValueError(f"--metrics-source-option: {name!r} takes no options or is not set in --metrics-source")
        if key in options.setdefault(name, {}):
            raise ValueError(f"--metrics-source-option: {name}.{key} is specified more than once")
        options[name][key] = value
    settings = SourceSettings(
        chains,
        build_server_settings(flags),
        flags["prometheus_rules"],
        flags["metrics_relist_interval"],
        flags["metrics_max_age"],
        options,
        flags["allow_query_annotations"],
        flags["prometheus_sample_times"],
        flags["max_sample_age"] / NANOSECONDS,
    )
    _check_prometheus(settings)
    if settings.prometheus is None:
        _reject_unused_flags(flags)
    if settings.series_age_max_s < settings.relist_s:
        raise ValueError("--metrics-max-age must not be shorter than --metrics-relist-interval")
    return settings


def _check_prometheus(settings: SourceSettings) -> None:
    annotated = settings.query_annotations
    if settings.uses_prometheus:
        if settings.prometheus is None:
            raise ValueError("--prometheus-url is required for the prometheus metrics source")
        if not settings.rules_file:
            raise ValueError("--prometheus-rules is required for the prometheus metrics source")
    elif settings.rules_file:
        raise ValueError("--prometheus-rules needs a --metrics-source such as custom=prometheus")
    if annotated and settings.prometheus is None:
        raise ValueError("--allow-query-annotations needs --prometheus-url")
    if settings.sample_age_max_s and settings.prometheus is not None and not settings.sample_times:
        raise ValueError(
            "--max-sample-age needs --prometheus-sample-times; otherwise all Prometheus samples would be dropped"
        )


def _reject_unused_flags(flags: Mapping[str, Any]) -> None:
    """Reject --prometheus-* flags that are set without --prometheus-url."""
    for name, value in flags.items():
        is_set = value != _DEFAULTS[name] if name in _DEFAULTS else bool(value)
        if name.startswith("prometheus_") and is_set:
            raise ValueError(f"--{name.replace('_', '-')} needs --prometheus-url")


def build_server_settings(flags: Mapping[str, Any]) -> ServerSettings | None:
    """Return the Prometheus connection, or None without a URL. Raise ValueError if the flags are invalid."""
    if not flags["prometheus_url"]:
        return None
    server = ServerSettings(
        url=flags["prometheus_url"],
        token_file=flags["prometheus_token_file"],
        username=flags["prometheus_username"],
        password_file=flags["prometheus_password_file"],
        ca_file=flags["prometheus_ca_file"],
        certificate_file=flags["prometheus_client_tls_cert_file"],
        key_file=flags["prometheus_client_tls_key_file"],
        headers=tuple(flags["prometheus_header"]),
        header_files=tuple(flags["prometheus_header_file"]),
        timeout_s=flags["prometheus_timeout"],
        concurrent_max=flags["prometheus_concurrency"],
        nan_as_zero=flags.get("prometheus_nan_as_zero", False),
    )
    check_settings(server)
    return server


def _parse_source(text: str) -> tuple[str, str]:
    family, separator, name = text.partition("=")
    if not separator or family not in FAMILIES:
        raise argparse.ArgumentTypeError(f"expected FAMILY=NAME with a family of {', '.join(FAMILIES)}, got {text!r}")
    if (family, name) == ("external", HEAPSTER):
        raise argparse.ArgumentTypeError("heapster serves only the resource and custom families")
    if not _NAME.fullmatch(name):
        raise argparse.ArgumentTypeError(f"invalid source name {name!r}: expected letters, digits, - or _")
    return family, name


def _parse_option(text: str) -> tuple[str, str, str]:
    matched = _OPTION.fullmatch(text)
    if matched is None:
        raise argparse.ArgumentTypeError("expected NAME.KEY=VALUE")
    return matched[1], matched[2], matched[3]


def _parse_header(text: str) -> tuple[str, str]:
    matched = _HEADER.fullmatch(text)
    if matched is None or not matched[2].isprintable():
        raise argparse.ArgumentTypeError("expected NAME=VALUE, or NAME=FILE for --prometheus-header-file")
    return matched[1], matched[2]


def _parse_concurrency(text: str) -> int:
    if not text.isascii() or not text.isdigit() or not 1 <= int(text[:9]) <= 10_000:  # noqa: PLR2004
        raise argparse.ArgumentTypeError(f"expected an integer from 1 to 10000, got {text!r}")
    return int(text)
