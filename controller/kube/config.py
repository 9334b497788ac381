"""The API server's address, TLS settings and user, like client-go's `rest.Config`."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec
from yarl import URL

from controller.kube.errors import ConfigurationError
from controller.kube.proxies import proxy_from_environment, validate_proxy
from controller.util.flags import is_host

DEFAULT_PATH: Final = "~/.kube/config"
CLUSTER_EXTENSION: Final = "hpa-controller.io/introspection"
SERVICE_ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")


class RestConfig(msgspec.Struct, frozen=True):
    """The settings for connecting to one API server.

    Attributes:
        server: The base URL, without a trailing slash.
        source: Where the settings came from, for messages.
        user: The kubeconfig user's `token` and `tokenFile`, `username` and `password`, or `exec`.
        namespace: The namespace of the context or pod.
        ca_text: An inline PEM CA bundle, used instead of `ca_file`.
        certificate: An inline PEM client certificate and key, used instead of `certificate_file` and `key_file`.
        verify: Whether to verify the server's certificate.
        server_name: The name to expect in that certificate, if it is not the URL's host.
        proxy: The URL of an HTTP, HTTPS or SOCKS5 proxy.
        headers: Impersonation headers, sent with every request.
        timeout_s: If set, replaces the timeout of every request.
        introspection_address: The controller's `host:port`, from the cluster's `CLUSTER_EXTENSION`. The lab sets it.
    """

    server: str
    source: str
    user: Mapping[str, Any] = {}
    namespace: str = "default"
    ca_file: str | None = None
    ca_text: str | None = None
    certificate_file: str | None = None
    key_file: str | None = None
    certificate: tuple[str, str] | None = None
    verify: bool = True
    server_name: str | None = None
    proxy: str | None = None
    headers: tuple[tuple[str, str], ...] = ()
    introspection_address: str = ""
    timeout_s: float | None = None

    def __repr__(self) -> str:
        """Describe the configuration without its secrets."""
        return f"RestConfig({self.server!r}, {self.source!r})"


def load(
    kubeconfig: str | None, *, environment: Mapping[str, str], context: str | None = None, master: str | None = None
) -> RestConfig:
    """Load the first of `kubeconfig`, $KUBECONFIG, ~/.kube/config and the pod's ServiceAccount, like kubectl.

    `context` overrides the current context, and `master` overrides the server URL.

    Raises:
        ConfigurationError: No configuration exists, or it is invalid.
    """
    from controller.kube.kubeconfig import load_in_cluster, load_kubeconfig  # noqa: PLC0415 - slow import

    if paths := kubeconfig or environment.get("KUBECONFIG"):
        config = load_kubeconfig(paths, context)
    elif os.path.lexists(os.path.expanduser(DEFAULT_PATH)):  # noqa: PTH111 - Path raises if there is no home
        config = load_kubeconfig(DEFAULT_PATH, context)
    elif context:
        raise ConfigurationError(f"context {context!r} does not exist: pass --kubeconfig or set KUBECONFIG")
    elif environment.get("KUBERNETES_SERVICE_HOST"):
        config = load_in_cluster(environment, SERVICE_ACCOUNT)
    elif master:
        config = RestConfig(master, "--master")
    else:
        raise ConfigurationError(
            f"no cluster is configured: pass --kubeconfig, set KUBECONFIG, create {DEFAULT_PATH}, or run in a pod"
        )
    url = _parse_server(master or config.server, config, "--master" if master else config.source)
    server = str(url.with_user(None).with_query(None).with_fragment(None)).rstrip("/")
    return msgspec.structs.replace(
        config,
        server=server,
        user=config.user or ({"username": url.user, "password": url.password or ""} if url.user else {}),
        proxy=validate_proxy(config.proxy, f"{config.source}: proxy-url")
        if config.proxy
        else proxy_from_environment(server, environment),
    )


def _parse_server(server: str, config: RestConfig, source: str) -> URL:
    """Parse a URL or `host:port`, like client-go's `DefaultServerURL`."""
    has_tls = config.ca_file or config.ca_text or config.certificate_file or config.certificate or not config.verify
    try:
        url = URL(server if "://" in server else f"{'https' if has_tls else 'http'}://{server}")
        if url.scheme in ("http", "https") and url.host and is_host(url.host) and url.port and " " not in server:
            return url
    except ValueError:
        pass
    redacted = server.rpartition("@")[2]
    raise ConfigurationError(f"{source}: invalid server {redacted!r}: expected a URL such as https://10.0.0.1:6443")
