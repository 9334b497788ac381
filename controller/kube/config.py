"""Find the configuration of the cluster and its proxy, like client-go's `clientcmd`."""

import ipaddress
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
from yarl import URL

from controller.kube.errors import ConfigurationError
from controller.kube.rest.config import RestConfig
from controller.util.flags import is_host

DEFAULT_PATH: Final = "~/.kube/config"
SERVICE_ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")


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


def proxy_from_environment(server: str, environment: Mapping[str, str]) -> str | None:
    """Return the proxy URL for `server`, or None to connect directly, like Go's `http.ProxyFromEnvironment`.

    Loopback servers are never proxied. NO_PROXY lists hosts, domains, IP addresses, CIDR ranges or `*`.

    Raises:
        ConfigurationError: The proxy URL is invalid.
    """
    url = URL(server)
    variable = f"{url.scheme.upper()}_PROXY"
    proxy = environment.get(variable) or environment.get(variable.lower())
    no_proxy = environment.get("NO_PROXY") or environment.get("no_proxy", "")
    exclusions = ["127.0.0.0/8", "::1", *no_proxy.lower().split(",")]
    if not proxy or url.host == "localhost" or any(_matches(entry.strip(), url) for entry in exclusions):
        return None
    return validate_proxy(proxy if "://" in proxy else f"http://{proxy}", variable)


def validate_proxy(proxy: str, source: str) -> str:
    """Return `proxy` if it is a supported URL. Raises ConfigurationError, omitting the URL and its password."""
    with suppress(ValueError):
        url = URL(proxy)
        if url.scheme in ("http", "https", "socks5", "socks5h") and url.host:
            return str(url)
    raise ConfigurationError(f"{source}: invalid proxy: expected an http://, https:// or socks5:// URL")


def _matches(entry: str, url: URL) -> bool:
    """Return whether a NO_PROXY entry covers the URL."""
    if entry == "*":
        return True
    pattern, colon, port = entry.rpartition(":")
    if not colon or (":" in pattern and not pattern.endswith("]")):
        pattern = entry
        port = ""
    if not pattern or port not in ("", str(url.port)):
        return False
    host = url.host or ""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        # A leading "." or "*." matches subdomains only.
        domain = pattern[1:] if pattern.startswith("*.") else pattern
        return host == domain or host.endswith(f".{domain.removeprefix('.')}")
    try:
        return address in ipaddress.ip_network(pattern.strip("[]") if port else pattern, strict=False)
    except ValueError:
        return False
