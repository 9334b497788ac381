"""Read the inputs of the diagnosis from a cluster, continuing past the resources that cannot be read."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from controller.api.codec.errors import UNDECODABLE, DecodeError
from controller.api.codec.objects import decode_identity, decode_list
from controller.api.codec.watched import decode_watched_autoscaler
from controller.api.events import PostedEvent
from controller.api.metrics_apis import METRICS_APIS
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Scale
from controller.api.selector_index import SelectorIndex
from controller.kube.discovery import ApiResource, Discovery, NoMatch, get_group_versions, get_resources
from controller.kube.errors import ApiError, AuthError, NotFound, ServerFailure, TransportError
from controller.kube.flowcontrol import RequestClass
from controller.kube.list_watch import Collection, list_objects
from controller.kube.rest.client import RestClient
from controller.kube.rest.error_mapping import decode_response
from controller.kube.rest.request import path_of
from controller.kube.scale import WATCHED, ScaleClient
from kubectl_hpa.diagnosis import keda, reports
from kubectl_hpa.diagnosis.ecosystem import HELM, find_origin
from kubectl_hpa.diagnosis.reports import get_field
from kubectl_hpa.diagnosis.snapshot import ApiProvider, SelectedPod, ServedApis, TargetKey, Workload, get_target_key
from kubectl_hpa.diagnosis.templates import decode_selected_pod, decode_template, parse_selector

_TIMEOUT_S: Final = 10.0
_EVENTS_TIMEOUT_S: Final = 5.0
_EVENTS_MAX: Final = 500
_CONCURRENCY: Final = 16
_REPORTS_MAX: Final = 5000
"""The most objects to read from one list of events or autoscalers."""
_REPORTS_BYTES_MAX: Final = 24 * 2**20
_AUTOSCALERS: Final = {
    "VerticalPodAutoscaler": ("autoscaling.k8s.io", "v1", "verticalpodautoscalers"),
    "ScaledObject": ("keda.sh", "v1alpha1", "scaledobjects"),
}
_Subject = tuple[str, tuple[str, str]]
"""The namespace of an object, and its kind and name."""


class Targets(NamedTuple):
    """The scale targets of some HPAs, and the ScaledObjects for which KEDA has created no HPA."""

    workloads: Mapping[TargetKey, Workload]
    without_hpa: Sequence[reports.OtherAutoscaler] = ()


class ClusterReader:
    """Reads one namespace, or all if `namespace` is empty. Use each reader for one diagnosis.

    Attributes:
        skipped: One message for each input that could not be read.
        status_writes: As in `Snapshot`, for the HPAs that were read.
    """

    def __init__(self, client: RestClient, namespace: str) -> None:
        self.client = client
        self.discovery = Discovery(client, asyncio.get_running_loop().time)
        self.skipped: list[str] = []
        self.status_writes: dict[str, tuple[str, int]] = {}
        self._namespace = namespace
        self._scale_paths: dict[ApiResource, asyncio.Future[dict[str, str]]] = {}
        self._limit = asyncio.Semaphore(_CONCURRENCY)

    async def read_hpas(self, name: str = "") -> list[HorizontalPodAutoscaler]:
        """List the HPAs, or only those called `name`. Raises ApiError."""
        bodies = self._list("horizontalpodautoscalers", field_selector=name and f"metadata.name={name}")
        hpas = []
        try:
            async for body in bodies:
                hpas.append(decode_watched_autoscaler(body)[0])
                self.status_writes[hpas[-1].key] = reports.find_status_writer(body)
        except DecodeError as error:
            raise ServerFailure(f"cannot decode the HPA list: {error}", HTTPStatus.OK) from error
        return hpas

    async def read_targets(self, hpas: Sequence[HorizontalPodAutoscaler], name: str = "") -> dict[TargetKey, Workload]:
        """Read the targets of the HPAs, and the pods of all of them or only of the HPA called `name`."""
        wanted = {get_target_key(hpa): hpa for hpa in hpas if hpa.problem is None}
        listed = await self._list_targets(list(wanted))

        async def complete(key: TargetKey) -> Workload:
            workload = listed.get(key, Workload())
            return workload if workload.scale else await self._add_scale(workload, wanted[key])

        workloads = dict(zip(wanted, await asyncio.gather(*map(complete, wanted)), strict=True))
        if not name:
            return await self._add_pods(workloads) if workloads else {}

        for key in (get_target_key(hpa) for hpa in hpas if hpa.name == name and hpa.problem is None):
            if (selector := workloads[key].selector) is None:  # The target selects no pods.
                workloads[key] = replace(workloads[key], has_listed_pods=True)
            else:
                workloads |= await self._add_pods({key: workloads[key]}, label_selector=selector.text)
        return workloads

    async def add_reports(
        self, hpas: Sequence[HorizontalPodAutoscaler], workloads: Mapping[TargetKey, Workload], name: str = ""
    ) -> Targets:
        """Add the events, the other autoscalers and the custom resources, for all HPAs or the one called `name`."""
        workloads = dict(workloads)
        rescales = await self._list_events("reason=SuccessfulRescale") if workloads else {}
        autoscalers = await self._list_autoscalers()
        # A ScaledObject without an HPA has no workload here, and only its Events say why.
        warnings = await self._list_events("type=Warning") if workloads or autoscalers else {}
        by_workload: defaultdict[_Subject, list[reports.OtherAutoscaler]] = defaultdict(list)
        for item in autoscalers:
            events = warnings.get((item.namespace, (item.kind, item.name)), ())
            by_workload[item.namespace, item.target].append(replace(item, warnings=tuple(events)))
        metadata = {hpa.key: msgspec.json.decode(hpa.metadata) for hpa in hpas}

        def select_own_events(
            events: Mapping[_Subject, Sequence[PostedEvent]], hpa: HorizontalPodAutoscaler
        ) -> tuple[PostedEvent, ...]:
            """Return an HPA's Events, without those of a deleted HPA that had its name."""
            created_ns = reports.get_time_ns(metadata[hpa.key], "creationTimestamp")
            named = events.get((hpa.namespace, ("HorizontalPodAutoscaler", hpa.name)), ())
            return tuple(event for event in named if event.last_ns >= created_ns)

        async def complete(key: TargetKey, hpa: HorizontalPodAutoscaler) -> None:
            _, kind, namespace, name = key
            workload = await self._add_custom_resource(key, workloads[key])
            pods = tuple(
                replace(item, warning=reports.quote_event(found[-1]))
                if (found := warnings.get((namespace, ("Pod", item.pod.name))))
                else item
                for item in workload.pods
            )
            workloads[key] = replace(
                workload,
                autoscalers=tuple(by_workload[namespace, (kind, name)]),
                pods=pods,
                warnings=tuple(warnings.get((namespace, (kind, name)), ())),
                rescales=select_own_events(rescales, hpa),
                hpa_warnings=select_own_events(warnings, hpa),
                hpa_metadata=metadata[hpa.key],
                keda_warnings=tuple(warnings.get((namespace, (keda.KIND, keda.get_owner_name(metadata[hpa.key]))), ())),
            )

        owners = {get_target_key(hpa): hpa for hpa in hpas if name in ("", hpa.name) and hpa.problem is None}
        await asyncio.gather(*(complete(key, hpa) for key, hpa in owners.items() if key in workloads))

        with_hpa = {(hpa.namespace, keda.get_owner_name(metadata[hpa.key])) for hpa in hpas}
        scaled_objects = (item for items in by_workload.values() for item in items if item.kind == keda.KIND)
        without_hpa = [item for item in scaled_objects if (item.namespace, item.name) not in with_hpa]
        return Targets(workloads, [item for item in without_hpa if name in ("", item.name)])

    async def read_events(self, name: str, kind: str = "HorizontalPodAutoscaler") -> tuple[list[PostedEvent], str]:
        """Return the Events of an object, and the reason that some or all are missing, or ""."""
        selector = f"involvedObject.kind={kind},involvedObject.name={name}"
        try:
            async with asyncio.timeout(_EVENTS_TIMEOUT_S):
                items = await self._list_reports(("api", "v1"), "events", fieldSelector=selector)
        except (ApiError, TimeoutError) as error:
            return [], f"cannot list the HPA's Events, so decisions may be missing: {str(error) or 'timed out'}"
        events = [event for event in map(reports.decode_event, items) if event.first_ns]  # The times are optional.
        if len(events) <= _EVENTS_MAX and not self.skipped:
            return events, ""
        events.sort(key=lambda event: (event.reason == "SuccessfulRescale", event.last_ns))
        return events[-_EVENTS_MAX:], f"the HPA has too many Events, so at most {_EVENTS_MAX} of them are shown"

    async def read_apis(self, hpas: Sequence[HorizontalPodAutoscaler]) -> ServedApis | None:
        """Check the metrics APIs that the HPAs use or hpa-controller serves. Return None if discovery fails."""
        try:
            served = await get_group_versions(self.client)
        except ApiError as error:
            self._skip(f"API discovery failed: {error}")
            return None
        unavailable = {}
        providers = {}
        metrics = {}
        for api in METRICS_APIS:
            is_used = any(api.is_used_by(hpa.spec.metrics) for hpa in hpas)
            for version in api.versions:
                found = await self._read_api_service(version)
                provider = _decode_provider(found)
                if not (is_used or (provider and provider.is_own)):
                    continue
                if provider:
                    providers[version] = provider
                if fault := _find_unavailability(found):
                    unavailable[version] = fault
                if version in served and version not in unavailable:
                    # A client error, such as Forbidden, does not mean that the backend is down.
                    with suppress(ApiError):
                        try:
                            metrics[version] = await self._list_metrics(version)
                        except (ServerFailure, TransportError) as error:
                            unavailable[version] = str(error)
        return ServedApis(served, unavailable, providers, metrics)

    async def read_providers(self) -> dict[str, str]:
        """Return the `namespace/name` of the Service behind each family's metrics API, as far as it can be read."""
        providers = {}
        for api in METRICS_APIS:
            for version in reversed(api.versions):
                if provider := _decode_provider(await self._read_api_service(version)):
                    providers[api.family] = f"{provider.namespace}/{provider.name}"
        return providers

    async def _list_events(self, selector: str) -> dict[_Subject, list[PostedEvent]]:
        """Return the events that match a field selector by subject, oldest first, or nothing after an error."""
        events: defaultdict[_Subject, list[PostedEvent]] = defaultdict(list)
        try:
            items = await self._list_reports(("api", "v1"), "events", fieldSelector=selector)
        except ApiError as error:
            self._skip(f"cannot list Events: {self._describe(error)}")
            return {}
        for raw in items:
            kind, name = (get_field(raw, f"involvedObject.{key}", str) for key in ("kind", "name"))
            events[get_field(raw, "metadata.namespace", str), (kind, name)].append(reports.decode_event(raw))
        return {subject: sorted(found, key=lambda event: event.last_ns) for subject, found in events.items()}

    async def _list_autoscalers(self) -> list[reports.OtherAutoscaler]:
        """Return the VerticalPodAutoscalers and ScaledObjects."""
        found = []
        for kind, (group, version, plural) in _AUTOSCALERS.items():
            try:
                for raw in await self._list_reports(("apis", group, version), plural):
                    _, autoscaler = reports.decode_autoscaler(raw, kind, get_field(raw, "metadata.name", str))
                    found.append(autoscaler)
            except NotFound:
                pass
            except ApiError as error:
                with suppress(ApiError):
                    await self.discovery.resources(group, kind)  # RBAC also denies the APIs that are not installed.
                    self._skip(f"cannot list {plural}: {self._describe(error)}")
        return found

    async def _list_reports(self, prefix: tuple[str, ...], plural: str, **query: str) -> Iterator[Any]:
        """Return the first `_REPORTS_MAX` objects of a resource as JSON values. Raises ApiError.

        Tenants can make these objects large, so the response is limited and the objects are decoded one at a time.
        """
        path = path_of(*prefix, *(("namespaces", self._namespace) if self._namespace else ()), plural)
        query["limit"] = str(_REPORTS_MAX)
        body = await self.client.get(path, RequestClass.LIST, query=query, bytes_max=_REPORTS_BYTES_MAX)
        try:
            page = decode_list(body)
        except DecodeError as error:
            raise ServerFailure(f"cannot decode the list of {plural}: {error}", HTTPStatus.OK) from error
        if page.metadata.continue_:
            self._skip(f"only the first {_REPORTS_MAX} {plural} were read; check one namespace at a time")
        return _decode_items(page.items or ())

    async def _add_custom_resource(self, key: TargetKey, workload: Workload) -> Workload:
        """Add the conditions and field managers of a custom resource, and the scale paths of its CRD."""
        group, kind, namespace, name = key
        if (group, kind) in WATCHED or not isinstance(workload.scale, Scale):
            return workload
        with suppress(ApiError):  # The scale is enough for the checks. The object only adds evidence.
            async with self._limit:
                resource = (await self.discovery.resources(group, kind))[0]
                raw = await self._get(resource.path + path_of("namespaces", namespace, resource.plural, name))
                if resource not in self._scale_paths:
                    self._scale_paths[resource] = asyncio.ensure_future(self._read_scale_paths(resource))
                workload = _add_object(replace(workload, scale_paths=await self._scale_paths[resource]), raw)
        return workload

    async def _read_scale_paths(self, resource: ApiResource) -> dict[str, str]:
        with suppress(ApiError):  # Users of one namespace cannot read CRDs.
            name = f"{resource.plural}.{resource.group}"
            crd = await self._get(path_of("apis", "apiextensions.k8s.io", "v1", "customresourcedefinitions", name))
            for version in get_field(crd, "spec.versions", list):
                if version.get("name") == resource.version:
                    return get_field(version, "subresources.scale", dict)
        return {}

    async def _get(self, path: str) -> dict[str, Any]:
        return decode_response(await self.client.get(path, RequestClass.DISCOVERY), dict[str, Any], "an object")

    async def _list_targets(self, keys: Sequence[TargetKey]) -> dict[TargetKey, Workload]:
        """Return the targets of built-in kinds, with one list request per kind."""
        workloads: dict[TargetKey, Workload] = {}
        for (group, kind), resource in WATCHED.items():
            found = {key: Workload(exists=False) for key in keys if (key.group, key.kind) == (group, kind)}
            if not found:
                continue
            try:
                async for body in self._list(resource.plural):
                    identity = decode_identity(body)
                    if (key := TargetKey(group, kind, identity.namespace, identity.name)) in found:
                        found[key] = _decode_target(body, kind)
                workloads |= found
            except (ApiError, DecodeError) as error:
                self._skip(f"cannot list {resource.plural}, so pod templates were not checked: {error}")
        return workloads

    async def _add_scale(self, workload: Workload, hpa: HorizontalPodAutoscaler) -> Workload:
        """Read a target's scale as the controller does. If that fails, find out why."""
        group, kind, namespace, name = get_target_key(hpa)
        async with self._limit:
            scale = await ScaleClient(self.client, self.discovery).get(namespace, hpa.spec.target)
            workload = replace(workload, scale=scale)
            if isinstance(scale, Scale):
                return replace(workload, selector=parse_selector(scale))
            if (group, kind) in WATCHED:  # The list showed whether it exists.
                return workload
            try:
                resources = [item for item in await self.discovery.resources(group, kind) if item.scalable]
            except NoMatch:
                resources = []
            except ApiError as error:
                self._skip(f"API discovery failed for {hpa.spec.target.api_version}: {error}")
                return workload
            if not resources:
                return replace(workload, is_scalable=False)
            try:
                path = resources[0].path + path_of("namespaces", namespace, resources[0].plural, name, "scale")
                await self.client.get(path, RequestClass.DISCOVERY)
            except NotFound:
                return replace(workload, exists=False)
            except ApiError as error:
                self._skip(f"cannot get {resources[0].qualified}: {error}")
            return workload

    async def _add_pods(self, workloads: dict[TargetKey, Workload], **selectors: str) -> dict[TargetKey, Workload]:
        """Add the pods that each workload selects, with one list request."""
        index = SelectorIndex()
        keys = {}
        for number, (key, workload) in enumerate(workloads.items()):
            if workload.selector is not None:
                keys[f"{key.namespace}/{number}"] = key
                index.register(key.namespace, str(number))
                index.store(key.namespace, str(number), workload.selector)
        selected: defaultdict[TargetKey, list[SelectedPod]] = defaultdict(list)
        incomplete: set[str] = set()
        try:
            async for body in self._list("pods", **selectors):
                try:
                    namespace, item = decode_selected_pod(body)
                except (ValueError, DecodeError, *UNDECODABLE):  # A tenant's pod must not hide those of others.
                    incomplete.add(decode_identity(body).namespace)
                    continue
                for match in index.find_matching(namespace, (item.pod.labels,)):
                    selected[keys[match]].append(item)
        except (ApiError, DecodeError) as error:
            self._skip(f"cannot list pods, so only pod templates were checked: {error}")
            is_denied = isinstance(error, ApiError) and error.kind == "forbidden"
            return {key: replace(workload, are_pods_denied=is_denied) for key, workload in workloads.items()}
        return {
            key: replace(workload, pods=tuple(selected[key]), has_listed_pods=key.namespace not in incomplete)
            for key, workload in workloads.items()
        }

    async def _read_api_service(self, version: str) -> dict[str, Any]:
        """Return the APIService of a group/version, or an empty one if it cannot be read."""
        group, _, number = version.partition("/")
        try:
            return await self._get(path_of("apis", "apiregistration.k8s.io", "v1", "apiservices", f"{number}.{group}"))
        except (NotFound, AuthError):  # Users of one namespace cannot read APIServices, but they can call the API.
            pass
        except ApiError as error:
            self._skip(f"cannot get the APIServices of the metrics APIs: {error}")
        return {}

    async def _list_metrics(self, version: str) -> frozenset[str]:
        """Return the names that a metrics API lists, without the resource in `pods/requests`. Raises ApiError."""
        entries = await get_resources(self.client, f"/apis/{version}", _TIMEOUT_S)
        return frozenset(entry.name.rpartition("/")[2] for entry in entries)

    def _describe(self, error: ApiError) -> str:
        # The server's message names the namespace, so `doctor -A` would repeat it for each one.
        return str(error).replace(f' in the namespace "{self._namespace}"', "")

    def _skip(self, text: str) -> None:
        if text not in self.skipped:
            self.skipped.append(text)

    def _list(self, resource: str, **selectors: str) -> AsyncIterator[bytes]:
        return list_objects(self.client, Collection(resource, self._namespace), **selectors)


def _decode_items(items: Iterable[msgspec.Raw]) -> Iterator[Any]:
    for item in items:
        with suppress(*UNDECODABLE):
            yield msgspec.json.decode(item)


def _find_unavailability(api_service: dict[str, Any]) -> str:
    for item in get_field(api_service, "status.conditions", list):
        if get_field(item, "type", str) == "Available" and item.get("status") != "True":
            return f"{item.get('reason', '')}: {item.get('message', '')}"
    return ""


def _decode_provider(api_service: dict[str, Any]) -> ApiProvider | None:
    namespace, name = (get_field(api_service, f"spec.service.{key}", str) for key in ("namespace", "name"))
    release = get_field(api_service, "metadata.annotations", dict).get(HELM.source_keys[0], "")
    return ApiProvider(namespace, name, release) if name else None


def _decode_target(body: bytes, kind: str) -> Workload:
    try:
        raw = msgspec.json.decode(body)
    except UNDECODABLE:  # One tenant's workload must not hide the others.
        return Workload(exists=True)
    return _add_object(decode_template(body, (raw.get("spec") or {}).get("template"), kind), raw)


def _add_object(workload: Workload, raw: dict[str, Any]) -> Workload:
    """Add what a target's metadata and conditions show."""
    metadata = get_field(raw, "metadata", dict)
    created_ns = reports.get_time_ns(metadata, "creationTimestamp")
    applier, is_server_side = reports.find_applied_replicas(metadata)
    writer, written_ns = reports.find_replicas_writer(
        raw, workload.scale_paths.get("specReplicasPath", ".spec.replicas")
    )
    return replace(
        workload,
        replicas_from=applier and f"the manifest applied by {applier}",
        is_server_side=is_server_side,
        origin=find_origin(metadata),
        writer=writer,
        written_ns=written_ns or created_ns,
        created_ns=created_ns,
        is_as_created=metadata.get("generation") == 1,
        faults=reports.list_faults(raw),
    )
