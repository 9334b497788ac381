"""Prometheus connection settings. Flag parsing imports this module, so it does not import aiohttp."""

import re
from typing import Final
from urllib.parse import urlsplit

import msgspec

from controller.util.flags import is_host

_HEADER_NAME: Final = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")


class ServerSettings(msgspec.Struct, frozen=True):
    """The values of the --prometheus-* connection flags. An empty string means unset."""

    url: str
    token_file: str = ""
    username: str = ""
    password_file: str = ""
    ca_file: str = ""
    certificate_file: str = ""
    key_file: str = ""
    headers: tuple[tuple[str, str], ...] = ()
    header_files: tuple[tuple[str, str], ...] = ()
    timeout_s: float = 10.0
    concurrent_max: int = 20
    nan_as_zero: bool = False


def check_settings(settings: ServerSettings) -> None:
    """Raise ValueError, naming the flag, if the settings are invalid."""
    try:
        parts = urlsplit(settings.url)
        usable = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0 and is_host(parts.hostname)
    except ValueError:
        usable = False
    if not usable:
        raise ValueError(f"invalid --prometheus-url {settings.url!r}: expected a URL such as http://prometheus:9090")
    if parts.username or parts.password:
        raise ValueError("--prometheus-url: the URL must not contain credentials; use --prometheus-password-file")
    if parts.query or parts.fragment:
        raise ValueError("--prometheus-url must not have a query string or fragment")
    if bool(settings.username) is not bool(settings.password_file):
        raise ValueError("--prometheus-username and --prometheus-password-file must be set together")
    if settings.username and settings.token_file:
        raise ValueError("--prometheus-token-file and --prometheus-username are mutually exclusive")
    if bool(settings.certificate_file) is not bool(settings.key_file):
        raise ValueError("--prometheus-client-tls-cert-file and --prometheus-client-tls-key-file must be set together")
    for flag, headers in (
        ("--prometheus-header", settings.headers),
        ("--prometheus-header-file", settings.header_files),
    ):
        for name, _ in headers:
            if not _HEADER_NAME.fullmatch(name):
                raise ValueError(f"{flag}: {name!r} is not a valid header name")
