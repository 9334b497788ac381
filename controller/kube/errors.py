"""Errors of the API client, grouped by what the caller should do next.

ApiError
├── NotFound          404
├── Conflict          409: read the object again
├── Expired           410: list again
├── Throttled         429: retry later
├── AuthError         401, 403
│   └── Terminating   403: the namespace is being deleted
├── ClientError       any other 4xx: do not retry
│   └── ResponseTooLarge
├── ServerFailure     5xx
└── TransportError    no complete response

NotSent
├── NotLeading        this replica does not hold the Lease
└── WriteBlocked      writes to this HPA are blocked
"""

from typing import ClassVar

from controller.api.observed import FailureKind


class ApiError(Exception):
    """An API request failed.

    Attributes:
        status: The HTTP status code, or 0 if there was no response.
        reason: The `reason` of the server's Status object, such as `AlreadyExists`.
    """

    kind: ClassVar[FailureKind] = ""

    def __init__(self, message: str, status: int = 0, reason: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.reason = reason


class NotFound(ApiError):
    """The object or resource does not exist (404)."""

    kind = "not-found"


class Conflict(ApiError):
    """The object changed since it was read, or already exists (409)."""


class Expired(ApiError):
    """The resourceVersion or continue token is too old (410)."""


class Throttled(ApiError):
    """The server is rate limiting (429). `retry_after_s` is the Retry-After header, if present."""

    kind = "unavailable"

    def __init__(self, message: str, retry_after_s: float | None = None) -> None:
        super().__init__(message, 429, "TooManyRequests")
        self.retry_after_s = retry_after_s


class AuthError(ApiError):
    """The credentials were rejected (401) or the request is forbidden (403)."""

    kind = "forbidden"


class Terminating(AuthError):
    """The request is forbidden because the namespace is being deleted."""


class ClientError(ApiError):
    """The request is invalid or its response is too large. Retrying will not help."""


class ResponseTooLarge(ClientError):
    """The response exceeds the client's size limit."""


class ServerFailure(ApiError):
    """The server returned a 5xx status or a malformed body. `retry_after_s` is the Retry-After header, if present."""

    kind = "unavailable"

    def __init__(self, message: str, status: int, reason: str = "", retry_after_s: float | None = None) -> None:
        super().__init__(message, status, reason)
        self.retry_after_s = retry_after_s


class TransportError(ApiError):
    """No complete response arrived, for example because of a connection error or a timeout."""

    kind = "unavailable"


class NotSent(Exception):
    """A local check stopped a write or its retry. An earlier attempt may have reached the server."""


class NotLeading(NotSent):
    """This replica does not hold the Lease, or did not renew it in time."""


class WriteBlocked(NotSent):
    """The `Preconditions` do not allow writes for this HPA."""


class ConfigurationError(Exception):
    """A kubeconfig or other configuration is invalid. The message names the file or flag."""


class CredentialsError(Exception):
    """Credentials could not be loaded. The message names the token file or exec plug-in."""


class ClusterUnreachable(Exception):
    """At startup, the API server did not respond or rejected the credentials."""
