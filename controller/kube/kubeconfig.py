"""Kubeconfig and in-cluster loading with kubernetes-asyncio, corrected where the library differs from kubectl.

The library ignores impersonation, lets the last `current-context` win, prefers `exec` to a static token, reads a quoted
"false" as true, and leaves inline private keys in temporary files.
"""

import base64
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, TypeVar
from urllib.parse import quote

import msgspec
import yaml
from kubernetes_asyncio.client import Configuration
from kubernetes_asyncio.config import ConfigException, load_incluster_config
from kubernetes_asyncio.config.kube_config import ConfigNode, FileOrData, KubeConfigMerger

from controller.kube.errors import ConfigurationError
from controller.kube.rest.config import CLUSTER_EXTENSION, RestConfig
from controller.util.clock import SystemClock
from controller.util.files import describe_error
from controller.util.flags import is_host
from controller.util.timestamps import NANOSECONDS

_SECTIONS: Final = ("clusters", "contexts", "users")
_PATH_FIELDS: Final = ("certificate-authority", "client-certificate", "client-key", "tokenFile")
_PATH_SHOWN_MAX: Final = 250
_TOKEN_FIELDS: Final[tuple[str, ...]] = ("token", "tokenFile")

T = TypeVar("T")


def load_in_cluster(environment: Mapping[str, str], directory: Path) -> RestConfig:
    """Load the ServiceAccount mounted in `directory`. Raises ConfigurationError if it is incomplete."""
    loaded = Configuration()
    token_file = str(directory / "token")
    try:
        load_incluster_config(
            loaded, token_filename=token_file, cert_filename=str(directory / "ca.crt"), environ=environment
        )
    except (ConfigException, OSError, ValueError) as error:
        raise ConfigurationError(
            f"cannot use the ServiceAccount in {directory}: {str(error).rstrip('.')}. "
            "Enable automountServiceAccountToken, or pass --kubeconfig"
        ) from error
    namespace = "default"
    with suppress(OSError, ValueError):
        namespace = (directory / "namespace").read_text().strip() or namespace
    return RestConfig(str(loaded.host), "in-cluster config", {"tokenFile": token_file}, namespace, loaded.ssl_ca_cert)


def load_kubeconfig(paths: str, context_name: str | None) -> RestConfig:
    """Load a context, by default the current one, from a colon-separated list of files.

    Raises:
        ConfigurationError: None of the files exists, or a file or the context is invalid.
    """
    try:
        if not any(Path(path).expanduser().exists() for path in paths.split(os.pathsep) if path):
            raise ConfigurationError(f"{paths}: no such file")
        return _load_context(_Merger(paths), paths, context_name)
    except (OSError, ValueError, RuntimeError) as error:
        raise ConfigurationError(f"{paths}: {error}") from error


class _Merger(KubeConfigMerger):
    def __init__(self, paths: str) -> None:
        self.current_context = ""
        self._merged: dict[str, list[ConfigNode]] = {section: [] for section in _SECTIONS}
        super().__init__(paths)

    def load_config(self, path: str) -> None:
        """Merge one file. Unlike the base method, accept empty files and tabs, and keep file content out of errors."""
        self.config_merged = ConfigNode("kubeconfig", self._merged)
        try:
            document = yaml.load(Path(path).read_bytes(), getattr(yaml, "CSafeLoader", yaml.SafeLoader))  # noqa: S506
            document = msgspec.convert(document or {}, dict[Any, Any])
            for section in _SECTIONS:
                entries = _get_field(document, section, list[dict[str, Any]]) or []
                self._merge(section, [{**entry, "name": str(entry.get("name") or "")} for entry in entries], path)
        except OSError as error:
            raise ConfigurationError(f"{path}: {describe_error(error)}") from error
        except yaml.MarkedYAMLError as error:
            line = error.problem_mark.line + 1 if error.problem_mark else 1
            raise ConfigurationError(f"{path}: invalid YAML in line {line}: {error.problem}") from error
        except (yaml.YAMLError, ValueError, msgspec.ValidationError) as error:
            raise ConfigurationError(f"{path}: not a kubeconfig: {' '.join(str(error).split())}") from error
        self.current_context = self.current_context or str(document.get("current-context") or "")

    def get_entry(self, kind: str, name: str, *, required: bool = True) -> dict[str, Any]:
        """Return the non-empty fields of a cluster, context or user, with absolute paths."""
        nodes = {node["name"]: node for node in self._merged[f"{kind}s"]}
        if name not in nodes:
            if not required:
                return {}
            raise ValueError(f"{kind} {name!r} does not exist; available: {', '.join(map(repr, nodes)) or 'none'}")
        directory = Path(nodes[name].path or "").absolute().parent
        entry = {
            key: str(directory / str(value)) if key in _PATH_FIELDS else value
            for key, value in (_get_field(nodes[name].value, kind, dict[str, Any]) or {}).items()
            if value not in (None, "")
        }
        plugin = _get_field(entry, "exec", dict[str, Any]) or {}
        if os.sep in (command := _get_field(plugin, "command", str) or ""):
            entry["exec"] = {**plugin, "command": str(directory / command)}
        return entry


def _load_context(merger: _Merger, paths: str, name: str | None) -> RestConfig:
    name = name or merger.current_context
    if not name:
        raise ValueError("current-context is not set; select one with `kubectl config use-context`")
    context = merger.get_entry("context", name)
    cluster = merger.get_entry("cluster", str(context.get("cluster", "")))
    server = str(cluster.get("server", ""))
    # Contexts for `kubectl proxy` often name a user that does not exist.
    needs_user = "user" in context and server.startswith("https:")
    user = merger.get_entry("user", str(context.get("user", "")), required=needs_user)
    server_name = _get_field(cluster, "tls-server-name", str)
    if server_name and not (is_host(server_name) and server_name.isprintable()):
        raise ValueError(f"invalid tls-server-name {server_name!r}: expected a host name")
    ca = _read_pem(cluster, "certificate-authority")
    certificate = _read_pem(user, "client-certificate")
    key = certificate and _read_pem(user, "client-key")
    if certificate and not key:
        raise ValueError("the user has a client certificate but no key; add client-key or client-key-data")
    # Files are passed by path so that they are reloaded when they change.
    is_ca_inline = "certificate-authority-data" in cluster
    is_inline = "client-certificate-data" in user or "client-key-data" in user
    return RestConfig(
        server=server,
        source=f"{paths}, context {name}",
        user=_select_credentials(user, cluster, has_certificate=bool(certificate)),
        namespace=str(context.get("namespace", "default")),
        ca_file=None if is_ca_inline else cluster.get("certificate-authority"),
        ca_text=ca if is_ca_inline else None,
        certificate_file=None if is_inline else user.get("client-certificate"),
        key_file=None if is_inline else user.get("client-key"),
        certificate=(certificate, key) if certificate and is_inline else None,
        verify=not _get_field(cluster, "insecure-skip-tls-verify", bool),
        server_name=server_name,
        proxy=_get_field(cluster, "proxy-url", str),
        headers=_build_impersonation_headers(user),
        introspection_address=_find_introspection_address(cluster),
    )


def _find_introspection_address(cluster: Mapping[str, Any]) -> str:
    for entry in _get_field(cluster, "extensions", list[dict[str, Any]]) or ():
        if entry.get("name") == CLUSTER_EXTENSION:
            return (_get_field(entry, "extension", dict[str, str]) or {}).get("address", "")
    return ""


def _get_field(entry: Mapping[str, Any], name: str, expected: type[T]) -> T | None:
    """Return a field, or None if it is unset. Raises ValueError if it has the wrong type."""
    try:
        return None if entry.get(name) is None else msgspec.convert(entry[name], expected)
    except msgspec.ValidationError as error:
        raise ValueError(f"invalid {name}: {error}") from error


def _read_pem(entry: Mapping[str, Any], name: str) -> str:
    """Return the content of `NAME-data` or of the file `NAME`, or "" if neither is set."""
    try:
        encoded = "".join(str(FileOrData(entry, name).as_data() or "").split())
        # CA bundles may have non-ASCII comments, which the ssl module rejects.
        return base64.b64decode(encoded, validate=True).decode("ascii", "ignore")
    except OSError as error:
        # A very long path is probably a key pasted into the wrong field.
        path = entry[name] if len(entry[name]) <= _PATH_SHOWN_MAX else f"(use {name}-data for inline content)"
        raise ValueError(f"cannot read {name} {path}: {describe_error(error)}") from None
    except ValueError as error:
        raise ValueError(f"invalid {name}: expected a PEM file, or base64-encoded PEM in {name}-data") from error


def _select_credentials(user: dict[str, Any], cluster: dict[str, Any], *, has_certificate: bool) -> dict[str, Any]:
    """Choose one authentication method. As in client-go, static credentials take precedence over `exec`."""
    if tokens := {name: str(user[name]) for name in user if name in _TOKEN_FIELDS}:
        return tokens
    if "username" in user:
        return {"username": user["username"], "password": user.get("password", "")}
    if provider := _get_field(user, "auth-provider", dict[str, Any]):
        return {"token": _get_oidc_token(provider)}
    if "exec" in user and not has_certificate:
        return {"exec": _build_exec_config(user["exec"], cluster)}
    return {}


def _get_oidc_token(provider: dict[str, Any]) -> str:
    """Return the stored ID token. The library could refresh it, but would not verify the issuer's certificate."""
    if provider.get("name") != "oidc":
        raise ValueError(f"auth-provider {provider.get('name')!r} is not supported; use an exec plug-in")
    token = str((_get_field(provider, "config", dict[str, Any]) or {}).get("id-token") or "")
    is_expired = False
    now_s = SystemClock().now().wall_ns / NANOSECONDS
    with suppress(LookupError, TypeError, ValueError, msgspec.DecodeError):  # The server validates opaque tokens.
        is_expired = msgspec.json.decode(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["exp"] < now_s
    if not token or is_expired:
        raise ValueError("the OIDC id-token is missing or expired; run `kubectl version` to refresh it")
    return token


def _build_exec_config(plugin: dict[str, Any], cluster: dict[str, Any]) -> dict[str, Any]:
    """Validate a user's `exec` entry, and add `cluster` if it sets `provideClusterInfo`."""
    for name in ("command", "apiVersion"):
        if not plugin.get(name):
            raise ValueError(f"the user's exec.{name} is not set")
    variables = _get_field(plugin, "env", list[dict[str, str | None]]) or []
    config = plugin | {
        "args": [str(argument) for argument in _get_field(plugin, "args", list[Any]) or []],
        "env": [{key: variable.get(key) or "" for key in ("name", "value")} for variable in variables],
    }
    if plugin.get("provideClusterInfo"):
        fields = ("server", "tls-server-name", "insecure-skip-tls-verify", "proxy-url", "disable-compression")
        info = {name: cluster.get(name) for name in fields}
        info["certificate-authority-data"] = FileOrData(cluster, "certificate-authority").as_data()
        for extension in _get_field(cluster, "extensions", list[dict[str, Any]]) or []:
            if extension.get("name") == "client.authentication.k8s.io/exec":
                info["config"] = extension.get("extension")
        config["cluster"] = {name: value for name, value in info.items() if value}
    return config


def _build_impersonation_headers(user: dict[str, Any]) -> tuple[tuple[str, str], ...]:
    headers = [("Impersonate-Group", group) for group in _get_field(user, "as-groups", list[str]) or []]
    for name, values in (_get_field(user, "as-user-extra", dict[str, list[str]]) or {}).items():
        headers += [(f"Impersonate-Extra-{quote(name, safe='')}", value) for value in values]
    if uid := _get_field(user, "as-uid", str):
        headers.append(("Impersonate-Uid", uid))
    if username := _get_field(user, "as", str):
        headers.append(("Impersonate-User", username))
    elif headers:
        raise ValueError("as-uid, as-groups and as-user-extra require `as`, the user to impersonate")
    if not all(value.isprintable() for _, value in headers):
        raise ValueError("the impersonation settings contain a line break or control character")
    return tuple(headers)
