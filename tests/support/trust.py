"""TLS verification for test clients and servers."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


def create_client_context(authority: Path | str | None) -> ssl.SSLContext:
    """Create a TLS context that trusts only the given CA file, or the system CAs if it is None."""
    context = ssl.create_default_context(cafile=authority)
    disable_strict_verification(context)
    return context


def disable_strict_verification(context: ssl.SSLContext) -> None:
    """Accept certificates without an Authority Key Identifier, which Python 3.13 rejects by default.

    The test control plane uses such certificates, as many real clusters do.
    """
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
