"""Refreshing of token files and exec plug-in credentials, which kubernetes-asyncio loads only once."""

import asyncio
import math
import os
import signal
import termios
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec
import structlog
from kubernetes_asyncio.client import Configuration
from kubernetes_asyncio.config import load_kube_config_from_dict
from kubernetes_asyncio.config.exec_provider import ExecProvider
from kubernetes_asyncio.config.kube_config import ConfigNode

from controller.kube.errors import CredentialsError
from controller.util.clock import Clock
from controller.util.files import describe_error
from controller.util.timestamps import NANOSECONDS, parse_rfc3339

TOKEN_FILE_TTL_S: Final = 60.0
EXPIRY_MARGIN_S: Final = 60.0
RETRY_S: Final = 5.0
EXEC_TIMEOUT_S: Final = 60.0
INTERACTIVE_EXEC_TIMEOUT_S: Final = 600.0

_log = structlog.get_logger(__name__)


class Credentials(msgspec.Struct, frozen=True):
    """An Authorization header and a PEM client certificate with its key. `expires_s` is a Unix time."""

    authorization: str | None = None
    certificate: tuple[str, str] | None = None
    expires_s: float = math.inf


class CredentialCache:
    """The current credentials of a `RestConfig.user`. Concurrent callers share one refresh."""

    def __init__(self, user: Mapping[str, Any], clock: Clock) -> None:
        self._user = user
        self._clock = clock
        self._current: Credentials | None = None
        self._is_rejected = False
        self._refresh_at_s = -math.inf
        self._task: asyncio.Task[None] | None = None
        self._error = ""

    @property
    def running_plugin(self) -> str | None:
        """The command of the exec plug-in, while it is running."""
        return self._user["exec"]["command"] if self._task and "exec" in self._user else None

    async def get(self) -> Credentials:
        """Return credentials, refreshing them in the background while they are valid. Raises CredentialsError."""
        now = self._clock.now()
        if self._task is None and now.monotonic_ns / NANOSECONDS >= self._refresh_at_s:
            self._task = asyncio.create_task(self._refresh(), name="refresh credentials")
        if self._current and not self._is_rejected and now.wall_ns / NANOSECONDS < self._current.expires_s:
            return self._current
        if self._task is not None:
            await asyncio.wait([self._task])  # Cancelling this caller must not cancel the shared refresh.
        if self._current is None or (self._error and "exec" in self._user):
            raise CredentialsError(self._error or "cannot load credentials")
        return self._current

    def invalidate(self, rejected: Credentials) -> bool:
        """Refresh the credentials after a 401. Return False if they are static, so that a retry cannot help."""
        if "exec" not in self._user and "tokenFile" not in self._user:
            return False
        if rejected is self._current and not self._is_rejected:
            self._is_rejected = True
            self._refresh_at_s = -math.inf
        return True

    async def close(self) -> None:
        """Stop refreshing, and kill the exec plug-in if it is running."""
        self._current = None
        self._refresh_at_s = math.inf
        self._error = "the client is closed"
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])

    async def _refresh(self) -> None:
        try:
            self._current = await self._load()
        except CredentialsError as error:
            if self._current is not None:
                _log.warning("cannot refresh credentials", error=str(error))
            self._error = str(error)
            delay_s = RETRY_S
        else:
            self._error = ""
            self._is_rejected = False
            lifetime_s = self._current.expires_s - self._clock.now().wall_ns / NANOSECONDS
            # The lower bound prevents a plug-in run per request when clock skew makes new credentials look expired.
            delay_s = max(lifetime_s - EXPIRY_MARGIN_S, 0.8 * lifetime_s, RETRY_S)
            if "tokenFile" in self._user:
                delay_s = TOKEN_FILE_TTL_S
        finally:
            self._task = None
        self._refresh_at_s = self._clock.now().monotonic_ns / NANOSECONDS + delay_s

    async def _load(self) -> Credentials:
        user = self._user
        if "exec" in user:
            return await _ExecProvider(user["exec"]).get_credentials()
        if path := user.get("tokenFile"):
            try:
                return await _load_user({"tokenFile": path}, f"token file {path}")
            except CredentialsError:
                # As in client-go, an inline token is the fallback until the file has been read.
                if "token" not in user or self._current is not None:
                    raise
        return await _load_user(user, "the kubeconfig") if user else Credentials()


async def _load_user(user: Mapping[str, Any], source: str) -> Credentials:
    """Load a token, token file or password with the library."""
    loaded = Configuration()
    kubeconfig = {
        "contexts": [{"name": "default", "context": {"cluster": "default", "user": "default"}}],
        "clusters": [{"name": "default", "cluster": {"server": ""}}],
        "users": [{"name": "default", "user": dict(user)}],
    }
    try:
        await load_kube_config_from_dict(kubeconfig, "default", loaded)
    except (OSError, ValueError) as error:
        raise CredentialsError(f"cannot read {source}: {describe_error(error)}") from error
    scheme, _, token = loaded.api_key.get("BearerToken", "").partition(" ")
    return Credentials(_format_authorization(scheme, token, source))


def _format_authorization(scheme: str, token: str, source: str) -> str:
    token = token.strip()
    if not token or not token.isprintable():
        raise CredentialsError(f"invalid token from {source}: expected a single non-empty line")
    return f"{scheme} {token}"


class _ExecStatus(msgspec.Struct, rename="camel"):
    token: str | None = None
    client_certificate_data: str | None = None
    client_key_data: str | None = None
    expiration_timestamp: str | None = None


class _ExecCredential(msgspec.Struct, rename="camel"):
    api_version: str
    status: _ExecStatus


class _ExecProvider(ExecProvider):
    """The library's exec provider, with kubectl's handling of the process.

    The library's `run` hides login prompts, omits the cluster information and cannot stop a plug-in that hangs.
    """

    def __init__(self, config: dict[str, Any]) -> None:
        super().__init__(ConfigNode("exec", config))
        self._config = config
        self._name = f"exec plug-in {self.args[0]!r}"

    async def get_credentials(self) -> Credentials:
        try:
            output = msgspec.json.decode(await self._run_process(), type=_ExecCredential)
            status = output.status
            expiry = output.status.expiration_timestamp
            expires_s = parse_rfc3339(expiry) / NANOSECONDS if expiry else math.inf
        except (msgspec.DecodeError, ValueError) as error:
            raise CredentialsError(f"{self._name} printed an invalid ExecCredential: {error}") from error
        if output.api_version != self.api_version:
            raise CredentialsError(f"{self._name} printed {output.api_version}, expected {self.api_version}")
        certificate = status.client_certificate_data
        key = status.client_key_data
        if bool(certificate) != bool(key) or not (certificate or status.token):
            raise CredentialsError(f"{self._name} must print a token, or a client certificate and its key")
        authorization = _format_authorization("Bearer", status.token, self._name) if status.token else None
        return Credentials(authorization, (certificate, key) if certificate and key else None, expires_s)

    async def _run_process(self) -> bytes:
        has_terminal = os.isatty(0) or os.isatty(2)
        mode = self._config.get("interactiveMode")
        is_interactive = os.isatty(0) and mode != "Never"
        if mode == "Always" and not is_interactive:
            raise CredentialsError(f"{self._name} has interactiveMode: Always, but stdin is not a terminal")
        spec = {"interactive": is_interactive}
        if "cluster" in self._config:
            spec["cluster"] = self._config["cluster"]
        info = msgspec.json.encode({"apiVersion": self.api_version, "kind": "ExecCredential", "spec": spec})
        terminal = termios.tcgetattr(0) if is_interactive else None
        try:
            process = await asyncio.create_subprocess_exec(
                *self.args,
                env=self.env | {"KUBERNETES_EXEC_INFO": info.decode()},
                stdin=None if is_interactive else asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.PIPE,
                # A new session lets us kill the plug-in's children too, but would detach it from the terminal.
                start_new_session=not has_terminal,
            )
        except (OSError, ValueError) as error:
            hint = " ".join(str(self._config.get("installHint") or "").split())
            raise CredentialsError(
                f"cannot start {self._name}: {describe_error(error)}. {hint}".rstrip(". ")
            ) from error
        timeout_s = INTERACTIVE_EXEC_TIMEOUT_S if has_terminal else EXEC_TIMEOUT_S
        output = None
        try:
            async with asyncio.timeout(timeout_s):
                output, _ = await process.communicate()
        except TimeoutError as error:
            raise CredentialsError(f"{self._name} timed out after {timeout_s:g} s") from error
        finally:
            if output is None:
                with suppress(ProcessLookupError, TimeoutError):
                    (os.kill if has_terminal else os.killpg)(process.pid, signal.SIGKILL)
                    await asyncio.wait_for(process.communicate(), 1)
                with suppress(termios.error):
                    if terminal and termios.tcgetattr(0) != terminal:  # A killed password prompt leaves echo off.
                        termios.tcsetattr(0, termios.TCSANOW, terminal)
        if process.returncode:
            raise CredentialsError(f"{self._name} failed with exit code {process.returncode}")
        return output
