"""Authentication and authorization of HTTP clients with TokenReview and SubjectAccessReview."""

import hashlib
from collections.abc import Callable
from typing import Any, Final, Literal

import msgspec
from cachetools import TTLCache

from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient
from controller.kube.rest.error_mapping import decode_response

AuthResult = Literal["allowed", "unknown", "forbidden"]
"""`unknown` means that the token is invalid, and `forbidden` that its user lacks the RBAC permission."""

CACHE_TTL_S: Final = 60.0
"""The cache lifetime of a result. A revoked token keeps working for up to this long."""

CACHE_SIZE: Final = 1000


class _User(msgspec.Struct):
    username: str = ""
    uid: str = ""
    groups: list[str] | None = None
    extra: dict[str, list[str]] | None = None


class _ReviewStatus(msgspec.Struct):
    authenticated: bool = False
    user: _User | None = None
    allowed: bool = False


class _Review(msgspec.Struct):
    status: _ReviewStatus


class DelegatingAuthorizer:
    """Checks bearer tokens with the API server and caches the results by token digest."""

    def __init__(self, client: RestClient, time_s: Callable[[], float]) -> None:
        self._client = client
        self._cache: TTLCache[tuple[bytes, str], AuthResult] = TTLCache(CACHE_SIZE, CACHE_TTL_S, time_s)

    async def authorize(self, token: str, path: str) -> AuthResult:
        """Check whether the token's user may `get` the non-resource URL `path`. Raises ApiError if a review fails."""
        if not token.isascii():
            return "unknown"
        key = (hashlib.sha256(token.encode()).digest(), path)
        result = self._cache.get(key)
        if result is None:
            result = self._cache[key] = await self._review(token, path)
        return result

    async def _review(self, token: str, path: str) -> AuthResult:
        token_review = _encode("authentication.k8s.io/v1", "TokenReview", {"token": token})
        body = await self._client.call(
            lambda api: api.authentication_v1.create_token_review(token_review), RequestClass.REVIEW
        )
        status = decode_response(body, _Review, "the TokenReview").status
        if not status.authenticated or status.user is None:
            return "unknown"
        spec = {
            "user": status.user.username,
            "uid": status.user.uid,
            "groups": status.user.groups or [],
            "extra": status.user.extra or {},
            "nonResourceAttributes": {"path": path, "verb": "get"},
        }
        access_review = _encode("authorization.k8s.io/v1", "SubjectAccessReview", spec)
        body = await self._client.call(
            lambda api: api.authorization_v1.create_subject_access_review(access_review), RequestClass.REVIEW
        )
        return "allowed" if decode_response(body, _Review, "the SubjectAccessReview").status.allowed else "forbidden"


def _encode(api_version: str, kind: str, spec: dict[str, Any]) -> bytes:
    return msgspec.json.encode({"apiVersion": api_version, "kind": kind, "metadata": {}, "spec": spec})
