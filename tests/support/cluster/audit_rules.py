"""Parse audit log entries and check the rules that apply to every request of the controller."""

from __future__ import annotations

import dataclasses
import datetime as dt
import re
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import parse_qs, urlsplit

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from tests.support.cluster.control_plane import ControlPlane

READS = {"get", "list", "watch"}
USER_AGENT = re.compile(r"hpa-controller/\d+\.\d+\.\d+ \(linux/\w+\)")
# The writes allowed by the built-in controller's ClusterRole, plus Leases. Scale updates are handled separately.
WRITES = {
    ("update", "horizontalpodautoscalers/status"),
    ("create", "events"),
    ("patch", "events"),
    ("create", "leases"),
    ("update", "leases"),
    # Authentication and authorization of /metrics clients.
    ("create", "tokenreviews"),
    ("create", "subjectaccessreviews"),
}


class ForbiddenRequestError(Exception):
    """The controller sent a request that it must never send."""


@dataclasses.dataclass(frozen=True)
class AuditedRequest:
    """A request and its response, as recorded in the audit log."""

    verb: str
    """get, list, watch, create, update, patch, …"""
    group: str
    """The API group; empty for the core group."""
    resource: str
    """For example `deployments/scale`. Empty for non-resource URLs."""
    namespace: str
    name: str
    code: int
    """The HTTP status code."""
    received: dt.datetime
    completed: dt.datetime
    """The time at which the response ended, or started in the case of an open watch."""
    request_object: Mapping[str, Any]
    """Empty if the audit policy omits the body."""
    response_object: Mapping[str, Any]
    """Empty if the audit policy omits the body."""
    query: Mapping[str, str]
    user_agent: str
    credential: str
    """The credential ID, for example `JTI=<token ID>`."""

    @classmethod
    def from_entry(cls, entry: Mapping[str, Any]) -> Self:
        """Parse an audit.k8s.io Event."""
        at = entry.get("objectRef", {})
        uri = urlsplit(entry["requestURI"])
        extra = entry["user"].get("extra", {})
        return cls(
            verb=entry["verb"],
            group=at.get("apiGroup", ""),
            resource="/".join(part for part in (at.get("resource"), at.get("subresource")) if part),
            namespace=at.get("namespace", ""),
            name=at.get("name", ""),
            code=entry.get("responseStatus", {}).get("code", 0),
            received=dt.datetime.fromisoformat(entry["requestReceivedTimestamp"]),
            completed=dt.datetime.fromisoformat(entry["stageTimestamp"]),
            request_object=entry.get("requestObject", {}),
            response_object=entry.get("responseObject", {}),
            query={name: values[0] for name, values in parse_qs(uri.query).items()},
            user_agent=entry.get("userAgent", ""),
            credential="".join(extra.get("authentication.kubernetes.io/credential-id", ())),
        )

    @property
    def accepted(self) -> bool:
        """Whether the status code is 2xx."""
        return 200 <= self.code < 300

    @property
    def is_write(self) -> bool:
        """Whether the verb is mutating."""
        return self.verb not in READS

    @property
    def is_list(self) -> bool:
        """Whether this is a LIST or a streaming list (a watch with sendInitialEvents)."""
        return self.verb == "list" or (self.verb == "watch" and "sendInitialEvents" in self.query)

    def targets(self, *resources: str, name: str | None = None) -> bool:
        """Return whether the request is for one of `resources` and, if given, the object `name`."""
        return self.resource in resources and name in (None, self.name)


def list_requests(plane: ControlPlane, user: str, start: int = 0) -> list[AuditedRequest]:
    """Return a user's requests from an audit log offset, oldest first. Each watch appears once."""
    seen: dict[str, AuditedRequest] = {}
    for entry in plane.audit_log.entries(start, containing=user):
        if entry["user"].get("username") == user and entry["auditID"] not in seen:
            seen[entry["auditID"]] = AuditedRequest.from_entry(entry)
    return list(seen.values())


def check_rules(requests: Iterable[AuditedRequest]) -> None:
    """Raise ForbiddenRequestError for a wrong User-Agent, an unexpected write or a missing precondition."""
    for request in requests:
        problem = _problem(request)
        if problem is not None:
            raise ForbiddenRequestError(f"{problem}: {request}")


def _problem(request: AuditedRequest) -> str | None:
    if USER_AGENT.fullmatch(request.user_agent) is None:
        return "unexpected User-Agent"
    if not request.is_write:
        return None
    what = (request.verb, request.resource)
    is_scale = request.verb == "update" and request.resource.endswith("/scale")
    if what not in WRITES and not is_scale:
        return "unexpected write"
    # The audit log has no body for undecodable or unauthorized requests.
    metadata = request.request_object.get("metadata", {})
    if request.verb != "update" or not request.request_object:
        return None
    if not metadata.get("resourceVersion"):
        return "write without a resourceVersion"
    if is_scale and not metadata.get("uid"):
        return "scale write without a uid"
    return None
