"""Generate temporary certificates and keys for a test control plane."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING

import trustme
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path


@dataclasses.dataclass(frozen=True, slots=True)
class Credential:
    """A certificate and its private key, as PEM files."""

    certificate: Path
    key: Path


class CertificateAuthority:
    """A CA that writes its own certificate, `<name>.crt`, and all issued credentials to one directory."""

    def __init__(self, directory: Path, name: str) -> None:
        self._directory = directory
        self._authority = trustme.CA(organization_name=name)
        self.certificate_pem = self._authority.cert_pem.bytes()
        self.certificate = directory / f"{name}.crt"
        _write(self.certificate, self.certificate_pem)

    def issue_client(self, file_name: str, user: str | None, groups: Sequence[str] = ()) -> Credential:
        """Issue a client certificate with the user, if any, as common name and at most one group as organization."""
        (group,) = groups or (None,)
        leaf = self._authority.issue_cert("client.invalid", common_name=user, organization_name=group)
        return self._save(file_name, leaf)

    def issue_server(self, file_name: str, dns_names: Sequence[str]) -> Credential:
        """Issue a serving certificate for `dns_names`, localhost and 127.0.0.1."""
        leaf = self._authority.issue_cert("localhost", "127.0.0.1", *dns_names, common_name=file_name)
        return self._save(file_name, leaf)

    def _save(self, file_name: str, leaf: trustme.LeafCert) -> Credential:
        credential = Credential(self._directory / f"{file_name}.crt", self._directory / f"{file_name}.key")
        _write(credential.certificate, leaf.cert_chain_pems[0].bytes())
        _write(credential.key, leaf.private_key_pem.bytes())
        return credential


def write_signing_keys(directory: Path, name: str) -> Credential:
    """Write a key pair for signing ServiceAccount tokens. `certificate` is the public key."""
    key = ec.generate_private_key(ec.SECP256R1())
    pair = Credential(directory / f"{name}.pub", directory / f"{name}.key")
    public = key.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    _write(pair.certificate, public)
    _write(pair.key, private_key_pem(key))
    return pair


def private_key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Encode the key as unencrypted PKCS #8 PEM."""
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _write(path: Path, content: bytes) -> None:
    path.touch(mode=0o600)
    path.write_bytes(content)
