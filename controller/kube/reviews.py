"""Authentication and authorization of HTTP clients with TokenReview and SubjectAccessReview."""

import hashlib
from collections.abc import Callable, Mapping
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
ACCESS_CACHE_SIZE: Final = 20_000
"""Each metric of each described object needs its own SubjectAccessReview."""


class UserInfo(msgspec.Struct):
    """An authenticated user, like the type of the same name in authentication.k8s.io."""

    username: str = ""
    uid: str = ""
    groups: list[str] | None = None
    extra: dict[str, list[str]] | None = None


class _ReviewStatus(msgspec.Struct):
    authenticated: bool = False
    user: UserInfo | None = None
    allowed: bool = False


class _Review(msgspec.Struct):
    status: _ReviewStatus


class DelegatingAuthorizer:
    """Checks bearer tokens and permissions with the API server, and caches the results by digest."""

    def __init__(self, client: RestClient, time_s: Callable[[], float]) -> None:
        self._client = client
        self._cache: TTLCache[tuple[bytes, str], AuthResult] = TTLCache(CACHE_SIZE, CACHE_TTL_S, time_s)
        self._access: TTLCache[bytes, bool] = TTLCache(ACCESS_CACHE_SIZE, CACHE_TTL_S, time_s)

    async def authorize(self, token: str, path: str) -> AuthResult:
        """Check whether the token's user may `get` the non-resource URL `path`. Raises ApiError if a review fails."""
        if not token.isascii():
            return "unknown"
        key = (hashlib.sha256(token.encode()).digest(), path)
        result = self._cache.get(key)
        if result is None:
            result = self._cache[key] = await self._review(token, path)
        return result

    async def is_allowed(self, user: UserInfo, attributes: Mapping[str, Mapping[str, str]]) -> bool:
        """Check a user's permission for the `resourceAttributes` or `nonResourceAttributes` of a SubjectAccessReview.

        Raises:
            ApiError: The review failed.
            UnicodeError: A string is not valid UTF-8.
        """
        review = _encode_access_review(user, attributes)
        key = hashlib.sha256(review).digest()
        result = self._access.get(key)
        if result is None:
            result = self._access[key] = await self._review_access(review)
        return result

    async def _review(self, token: str, path: str) -> AuthResult:
        token_review = _encode("authentication.k8s.io/v1", "TokenReview", {"token": token})
        body = await self._client.call(
            lambda api: api.authentication_v1.create_token_review(token_review), RequestClass.REVIEW
        )
        status = decode_response(body, _Review, "the TokenReview").status
        if not status.authenticated or status.user is None:
            return "unknown"
        attributes = {"nonResourceAttributes": {"path": path, "verb": "get"}}
        return "allowed" if await self._review_access(_encode_access_review(status.user, attributes)) else "forbidden"

    async def _review_access(self, review: bytes) -> bool:
        body = await self._client.call(
            lambda api: api.authorization_v1.create_subject_access_review(review), RequestClass.REVIEW
        )
        return decode_response(body, _Review, "the SubjectAccessReview").status.allowed


async def review_own_access(client: RestClient, attributes: Mapping[str, str], timeout_s: float) -> bool:
    """Check the client's own permission for the `resourceAttributes` of a review. Raises ApiError."""
    review = _encode("authorization.k8s.io/v1", "SelfSubjectAccessReview", {"resourceAttributes": attributes})
    body = await client.call(
        lambda api: api.authorization_v1.create_self_subject_access_review(review),
        RequestClass.REVIEW,
        timeout_s=timeout_s,
    )
    return decode_response(body, _Review, "the SelfSubjectAccessReview").status.allowed


def _encode_access_review(user: UserInfo, attributes: Mapping[str, Mapping[str, str]]) -> bytes:
    subject = {"user": user.username, "uid": user.uid, "groups": user.groups or [], "extra": user.extra or {}}
    return _encode("authorization.k8s.io/v1", "SubjectAccessReview", {**subject, **attributes})


def _encode(api_version: str, kind: str, spec: dict[str, Any]) -> bytes:
    return msgspec.json.encode({"apiVersion": api_version, "kind": kind, "metadata": {}, "spec": spec})
