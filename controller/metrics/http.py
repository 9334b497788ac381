"""Sessions to servers that are not the API server, over plain HTTP or TLS."""

import asyncio
import ssl
from pathlib import Path

import aiohttp

from controller.kube.rest.sessions import Certificate, CertificatesError, Sessions, Tls, create_tls_context
from controller.util.files import describe_error, reject_passphrase


def sessions_to(
    place: str, *, tls: bool, ca_file: str = "", certificate_file: str = "", key_file: str = ""
) -> Sessions[aiohttp.ClientSession]:
    """Sessions that use files from the moment they are replaced; without `tls` they are not looked at."""
    files = (ca_file, certificate_file, key_file)
    given = [path for path in files if path]
    named = f"the certificates in {', '.join(given)}" if given else "the system's certificates"

    def context(_: Certificate | None) -> ssl.SSLContext:
        try:
            made = create_tls_context(ca_file or None)
            if certificate_file:
                made.load_cert_chain(certificate_file, key_file, reject_passphrase(key_file))
        except (OSError, ValueError) as error:
            raise CertificatesError(f"{named} cannot be used: {describe_error(error)}") from error
        return made

    return Sessions(
        place,
        files=files if tls else (),
        context=context if tls else None,
        http=_http,
        time_s=asyncio.get_running_loop().time,
    )


def _http(context: Tls) -> aiohttp.ClientSession:
    """A session that limits neither connections nor time: whoever asks does."""
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=0, ssl=context),
        trust_env=False,
        cookie_jar=aiohttp.DummyCookieJar(),
        timeout=aiohttp.ClientTimeout(total=None),
    )


class SecretError(Exception):
    """A file cannot be used; the message says which, for what, and why."""


def read_secret(path: str, place: str) -> str:
    """A file's one line, read each time: it is small, and then no change of it is missed. `place` says what it is for.

    Raises:
        SecretError: it cannot be read, or holds something else.
    """
    try:
        text = Path(path).read_text().strip()
    except (OSError, UnicodeDecodeError) as error:
        raise SecretError(f"the file {path} for {place} cannot be read: {describe_error(error)}") from error
    if not text or not text.isprintable():
        raise SecretError(f"the file {path} for {place} holds no secret on one line")
    return text
