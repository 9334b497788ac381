"""Proxy selection from HTTPS_PROXY, HTTP_PROXY and NO_PROXY, following Go's rules."""

import ipaddress
from collections.abc import Mapping
from contextlib import suppress

from yarl import URL

from controller.kube.errors import ConfigurationError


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
        pattern, port = entry, ""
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
