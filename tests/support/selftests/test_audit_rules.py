"""The audit rules accept normal controller requests and reject unsafe requests."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.cluster.audit_rules import AuditedRequest, ForbiddenRequestError, check_rules

SCALE = {"metadata": {"name": "web", "uid": "u", "resourceVersion": "7"}, "spec": {"replicas": 3}}
STATUS = {"metadata": {"name": "web", "resourceVersion": "7"}}


def entry(verb: str, resource: str, subresource: str | None = None, **values: Any) -> dict[str, Any]:
    """Build an audit log entry for an object named web."""
    return {
        "auditID": "a",
        "verb": verb,
        "requestURI": "/apis/apps/v1/namespaces/shop/deployments?watch=true&sendInitialEvents=true",
        "user": {"username": "controller", "extra": {"authentication.kubernetes.io/credential-id": ["JTI=1"]}},
        "userAgent": "hpa-controller/0.1.0 (linux/x86_64)",
        "objectRef": {
            "apiGroup": "apps",
            "resource": resource,
            "subresource": subresource,
            "namespace": "shop",
            "name": "web",
        },
        "responseStatus": {"code": 200},
        "requestReceivedTimestamp": "2026-03-04T05:06:07.100000Z",
        "stageTimestamp": "2026-03-04T05:06:07.200000Z",
        **values,
    }


@pytest.mark.parametrize(
    "allowed",
    [
        entry("watch", "pods"),
        entry("get", "secrets"),
        entry("update", "deployments", "scale", requestObject=SCALE),
        entry("update", "horizontalpodautoscalers", "status", requestObject=STATUS),
        entry("create", "events", requestObject={"metadata": {"name": "web.1"}}),
        entry("patch", "events", requestObject={"count": 2}),
        entry("create", "leases", requestObject={"metadata": {"name": "web"}}),
        entry("update", "leases", requestObject=STATUS),
    ],
    ids=lambda item: f"{item['verb']}-{item['objectRef']['resource']}",
)
def test_normal_request_is_allowed(allowed: dict[str, Any]) -> None:
    check_rules([AuditedRequest.from_entry(allowed)])


@pytest.mark.parametrize(
    ("broken", "problem"),
    [
        (entry("get", "pods", userAgent="Python/3.11 aiohttp/3"), "User-Agent"),
        (entry("patch", "deployments", "scale", requestObject=SCALE), "unexpected write"),
        (entry("update", "deployments", requestObject=SCALE), "unexpected write"),
        (entry("update", "horizontalpodautoscalers", requestObject=STATUS), "unexpected write"),
        (entry("patch", "horizontalpodautoscalers", "status", requestObject={}), "unexpected write"),
        (entry("delete", "events"), "unexpected write"),
        (entry("update", "horizontalpodautoscalers", "status", requestObject={"metadata": {}}), "resourceVersion"),
        (entry("update", "deployments", "scale", requestObject=STATUS), "without a uid"),
        (entry("update", "leases", requestObject={"metadata": {"name": "web"}}), "resourceVersion"),
    ],
    ids=lambda value: f"{value['verb']}-{value['objectRef']['resource']}" if isinstance(value, dict) else "",
)
def test_unsafe_request_is_rejected(broken: dict[str, Any], problem: str) -> None:
    with pytest.raises(ForbiddenRequestError, match=problem):
        check_rules([AuditedRequest.from_entry(entry("get", "pods")), AuditedRequest.from_entry(broken)])


def test_from_entry_parses_fields() -> None:
    request = AuditedRequest.from_entry(entry("watch", "deployments", "scale"))
    assert (request.group, request.resource) == ("apps", "deployments/scale")
    assert (request.namespace, request.name) == ("shop", "web")
    assert request.is_list
    assert request.accepted
    assert not request.is_write
    assert request.credential == "JTI=1"
    assert (request.completed - request.received).total_seconds() == pytest.approx(0.1)
    assert request.targets("pods", "deployments/scale", name="web")
    assert not request.targets("deployments/scale", name="shop")
