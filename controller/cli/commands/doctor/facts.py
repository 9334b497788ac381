"""Read the cluster snapshot for `doctor`, continuing past resources that cannot be read."""

from collections.abc import AsyncIterator, Iterable
from http import HTTPStatus
from typing import Any, Final

import msgspec

from controller.analysis.doctor.checks import required_api_versions
from controller.analysis.doctor.snapshot import (
    CORE_SCALABLE,
    CheckedHPA,
    ClusterSnapshot,
    Target,
    TargetKey,
    find_missing_requests,
)
from controller.analysis.explain.top import TopResponse
from controller.analysis.lint import names
from controller.api import selectors
from controller.api.codec.errors import UNDECODABLE, DecodeError
from controller.api.codec.objects import decode_list
from controller.api.codec.pods import decode_pod
from controller.api.codec.scales import decode_workload
from controller.api.codec.watched import decode_watched_autoscaler
from controller.api.observed import PodRequests
from controller.api.spec import ContainerResourceMetric, ResourceMetric
from controller.kube.discovery import ResourceEntry, get_group_versions, get_resources
from controller.kube.errors import ApiError, NotFound, ServerFailure, TransportError
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient
from controller.kube.rest.error_mapping import decode_response
from controller.kube.rest.urls import path_of

PAGE: Final = 500
_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
_ANSWERS_WITHIN_S: Final = 10.0


class _Condition(msgspec.Struct, frozen=True):
    type: str = ""
    status: str = ""
    reason: str = ""
    message: str = ""


class _ServiceStatus(msgspec.Struct, frozen=True):
    conditions: tuple[_Condition, ...] | None = None


class _Service(msgspec.Struct):
    """An APIService."""

    status: _ServiceStatus = _ServiceStatus()


class Reader:
    """Reads one namespace, or all if `namespace` is empty. `missing` collects the read failures."""

    def __init__(self, client: RestClient, namespace: str) -> None:
        self._client = client
        self._namespace = namespace
        self.missing: list[str] = []

    async def facts(self, rows: TopResponse | None, missing: Iterable[str] = ()) -> ClusterSnapshot:
        """Build the snapshot, including the controller's `/top` response if there is one.

        Raises:
            ApiError: The HPAs cannot be listed.
        """
        self.missing = list(missing)
        try:
            patients = [patient async for patient in self._patients()]
        except DecodeError as error:
            raise ServerFailure(f"cannot decode the HPA list: {error}", HTTPStatus.OK) from error
        served, unavailable = await self._served(), {}
        for version in required_api_versions(patients) if served is not None else ():
            reason = await self._unavailable(version)
            if not reason and version in (served or ()):
                reason = await self._failing(version)
            if reason:
                unavailable[version] = reason
        understood = [one for one in patients if one.problem is None]
        targets = {key: target async for key, target in self._core(understood)}
        for one in understood:
            if one.target not in targets:
                targets[one.target] = await self._other(one, served or frozenset())
        for one in understood:
            targets[one.target] = await self._as_admitted(one, targets[one.target])
        return ClusterSnapshot(
            tuple(patients),
            targets,
            served,
            unavailable,
            None if rows is None else {f"{row.namespace}/{row.name}": row for row in rows.rows},
            None if rows is None else rows.gates,
            None if rows is None else rows.from_apis,
            tuple(self.missing),
        )

    async def _patients(self) -> AsyncIterator[CheckedHPA]:
        async for body in self._listed("/apis/autoscaling/v2", "horizontalpodautoscalers"):
            watched, _ = decode_watched_autoscaler(body)
            yield CheckedHPA(watched.namespace, watched.name, watched.spec, watched.status, watched.problem)

    async def _core(self, patients: list[CheckedHPA]) -> AsyncIterator[tuple[TargetKey, Target]]:
        """Yield the targets of built-in kinds, with one list request per kind."""
        wanted = {one.target for one in patients}
        for (group, kind), resource in CORE_SCALABLE.items():
            keys = {key for key in wanted if key[:2] == (group, kind)}
            if not keys:
                continue
            try:
                async for body in self._listed(f"/apis/{group}/v1" if group else "/api/v1", resource):
                    raw = msgspec.json.decode(body)
                    metadata = raw.get("metadata", {})
                    key = (group, kind, metadata.get("namespace", ""), metadata.get("name", ""))
                    if key in keys:
                        keys.discard(key)
                        yield key, _target(body, raw, kind)
            except (ApiError, DecodeError) as error:
                self._not_seen(f"cannot list {resource}: {error}")
                for key in keys:
                    yield key, Target(scalable=True)
                continue
            for key in keys:
                yield key, Target(exists=False, scalable=True)

    async def _other(self, one: CheckedHPA, served: frozenset[str]) -> Target:
        """Look up a target of any other kind. Like `scaleForResourceMappings`, try every served version."""
        reference = one.spec.target
        version = reference.api_version or "v1"
        group = version.rpartition("/")[0]
        others = sorted(other for other in served if group and other.rpartition("/")[0] == group)
        for tried in dict.fromkeys((version, *others)):
            prefix = f"/apis/{tried}" if group else f"/api/{tried}"
            entries = await self._resources(tried, prefix)
            if entries is None:
                return Target()
            named = (every.name for every in entries if names.matches_kind(reference.kind, every.kind))
            plural = next((name for name in named if "/" not in name), None)
            if plural is None or not any(every.name == f"{plural}/scale" for every in entries):
                continue
            try:
                path = prefix + path_of("namespaces", one.namespace, plural, reference.name)
                await self._client.get(path, RequestClass.DISCOVERY)
            except NotFound:
                return Target(exists=False, scalable=True)
            except ApiError as error:
                self._not_seen(f"cannot get {plural} in {tried}: {error}")
                return Target(scalable=True)
            return Target(exists=True, scalable=True)
        return Target(scalable=False)

    async def _resources(self, version: str, prefix: str) -> list[ResourceEntry] | None:
        """Return the resources of a group/version: empty if it is not served, or None if discovery failed."""
        try:
            return await get_resources(self._client, prefix)
        except NotFound:
            return []
        except ApiError as error:
            self._not_seen(f"API discovery failed for {version}: {error}")
            return None

    async def _as_admitted(self, one: CheckedHPA, target: Target) -> Target:
        """Use a real pod's requests if the template lacks a request or container, which admission may have added."""
        if target.requests is None or target.selector is None:
            return target
        requests = target.requests
        known = {every.name for every in (*requests.containers, *requests.init_containers)}
        measured = [
            metric for metric in one.spec.metrics if isinstance(metric, ResourceMetric | ContainerResourceMetric)
        ]
        if not any(
            find_missing_requests(requests, metric.name, "")
            or (isinstance(metric, ContainerResourceMetric) and metric.container not in known)
            for metric in measured
        ):
            return target
        query = {"labelSelector": target.selector.text, "limit": "1"}
        try:
            body = await self._client.get(
                path_of("api", "v1", "namespaces", one.namespace, "pods"), RequestClass.DISCOVERY, query=query
            )
            for item in decode_list(body).items or ():
                _, pod, _ = decode_pod(bytes(item))
                return msgspec.structs.replace(target, requests=pod.requests)
        except (ApiError, DecodeError) as error:
            self._not_seen(f"cannot list pods, so requests were checked only in pod templates: {error}")
        return target

    async def _served(self) -> frozenset[str] | None:
        try:
            return await get_group_versions(self._client)
        except ApiError as error:
            self._not_seen(f"API discovery failed: {error}")
            return None

    async def _unavailable(self, version: str) -> str:
        """Return the reason an APIService is not Available, or ""."""
        group, _, number = version.partition("/")
        path = path_of("apis", "apiregistration.k8s.io", "v1", "apiservices", f"{number}.{group}")
        try:
            service = decode_response(await self._client.get(path, RequestClass.DISCOVERY), _Service, "an APIService")
        except NotFound:
            return ""
        except ApiError as error:
            self._not_seen(f"cannot get the APIServices of the metrics APIs: {error}")
            return ""
        for condition in service.status.conditions or ():
            if condition.type == "Available" and condition.status != "True":
                return f"{condition.reason}: {condition.message}"
        return ""

    async def _failing(self, version: str) -> str:
        """Send a request to an API and return its server or network error, or ""."""
        try:
            await self._client.get(f"/apis/{version}", RequestClass.DISCOVERY, timeout_s=_ANSWERS_WITHIN_S)
        except (ServerFailure, TransportError) as error:
            return str(error)
        except ApiError:
            pass  # A client error, such as Forbidden, does not mean that the backend is down.
        return ""

    def _not_seen(self, text: str) -> None:
        if text not in self.missing:
            self.missing.append(text)

    async def _listed(self, prefix: str, resource: str) -> AsyncIterator[bytes]:
        """Yield the JSON of each object in a paginated list."""
        path = prefix + (path_of("namespaces", self._namespace, resource) if self._namespace else f"/{resource}")
        query = {"limit": str(PAGE)}
        while True:
            found = decode_list(await self._client.get(path, RequestClass.LIST, query=query))
            for item in found.items or ():
                yield bytes(item)
            token = found.metadata.continue_
            if not token:
                return
            query = {"limit": str(PAGE), "continue": token}


def _target(body: bytes, raw: dict[str, Any], kind: str) -> Target:
    spec = raw.get("spec") or {}
    template = spec.get("template") or {}
    labels = (template.get("metadata") or {}).get("labels") or {}
    try:
        selector = selectors.parse(
            decode_workload(
                body, "ReplicationController" if kind == "ReplicationController" else "Deployment"
            ).scale.selector
        )
    except (DecodeError, selectors.SelectorError):
        selector = None
    return Target(
        exists=True,
        scalable=True,
        selector=selector,
        labels=labels,
        requests=_requests(template),
        replicas_from=_replicas_from(raw),
    )


def _requests(template: dict[str, Any]) -> PodRequests | None:
    """Decode the resource requests of a pod template, or return None if it is malformed."""
    pod = {"metadata": {"name": "template", "namespace": "template"}, "spec": template.get("spec") or {}, "status": {}}
    try:
        return decode_pod(msgspec.json.encode(pod))[1].requests
    except DecodeError:
        return None


def _replicas_from(raw: dict[str, Any]) -> str:
    """Describe the applied manifest that sets `spec.replicas`, or return "" if there is none."""
    metadata = raw.get("metadata") or {}
    for entry in metadata.get("managedFields") or ():
        fields = (entry.get("fieldsV1") or {}).get("f:spec") or {}
        if entry.get("operation") == "Apply" and not entry.get("subresource") and "f:replicas" in fields:
            return f"the manifest applied by {entry.get('manager', 'an unknown manager')}"
    applied = (metadata.get("annotations") or {}).get(_APPLIED, "")
    try:
        content = msgspec.json.decode(applied) if applied else {}
    except UNDECODABLE:
        return ""
    # Annotations are user input, so the value can have any shape.
    said = content.get("spec") if isinstance(content, dict) else None
    return "the manifest applied by kubectl" if isinstance(said, dict) and "replicas" in said else ""
