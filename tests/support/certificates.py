"""Certificates for 127.0.0.1, each issued by a CA of its own."""

from pathlib import Path
from typing import Any, NamedTuple

import trustme
from cryptography.hazmat.primitives import serialization


class ServingCertificate(NamedTuple):
    """PEM files for serving HTTPS. `authority` is the CA certificate for clients."""

    certificate: Path
    key: Path
    authority: Path


def make_certificate(
    directory: Path,
    common_name: str = "lab",
    *,
    encrypted: bool = False,
    key_type: trustme.KeyType = trustme.KeyType.ECDSA,
) -> ServingCertificate:
    """Write `tls.key` and `tls.crt`. The chain in `tls.crt` includes the CA, so peers can use it as their CA file."""
    authority = trustme.CA()
    leaf = authority.issue_cert("127.0.0.1", common_name=common_name, key_type=key_type)
    certificate_path = directory / "tls.crt"
    key_path = directory / "tls.key"
    certificate_path.write_bytes(leaf.cert_chain_pems[0].bytes() + authority.cert_pem.bytes())
    key = leaf.private_key_pem.bytes()
    key_path.write_bytes(encrypt_key(key) if encrypted else key)
    return ServingCertificate(certificate_path, key_path, certificate_path)


def encrypt_key(pem: bytes) -> bytes:
    """Protect a private key with a passphrase."""
    return serialization.load_pem_private_key(pem, None).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(b"secret")
    )


def get_common_name(certificate: dict[str, Any]) -> str:
    """Return the subject's common name from the result of `SSLSocket.getpeercert`."""
    return str(dict(attribute for (attribute,) in certificate["subject"])["commonName"])
