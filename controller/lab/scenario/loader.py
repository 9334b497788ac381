"""Loading of scenario files, with the same manifest reader as `lint`."""

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from controller.analysis.lint import load as manifests
from controller.analysis.lint.tree import to_json
from controller.lab.scenario.model import (
    Load,
    LoadSpec,
    Manifest,
    Scenario,
    ScenarioError,
    Settings,
    Timeline,
    TimelineSpec,
)

API_VERSION: Final = "lab.hpa-controller.io/v1alpha1"

T = TypeVar("T")


class _Metadata(msgspec.Struct):
    name: str | None = None
    namespace: str | None = None


class _Header(msgspec.Struct, rename="camel"):
    api_version: str
    kind: str
    metadata: _Metadata | None = None


def load_scenario(*paths: Path) -> Scenario:
    """Load one scenario from files and directories. Raise `ScenarioError` if any document is invalid."""
    objects: list[Manifest] = []
    loads: list[Load] = []
    timelines: list[Timeline] = []
    lab: Manifest | None = None
    for manifest in _read_manifests(paths):
        if manifest.value["apiVersion"] != API_VERSION:
            objects.append(manifest)
            continue
        match manifest.value["kind"]:
            case "Load":
                loads.append(_parse_load(manifest, loads))
            case "Timeline":
                namespace = manifest.value["metadata"].get("namespace", "")
                timelines.append(Timeline(namespace, _parse_spec(manifest, TimelineSpec)))
            case "Lab":
                if lab is not None:
                    raise _error(manifest, f"only one Lab is allowed; another is defined at {lab.location}")
                lab = manifest
            case _:
                raise _error(manifest, "unknown kind; expected Lab, Load or Timeline")
    settings = Settings() if lab is None else _parse_settings(lab)
    return Scenario(tuple(objects), tuple(loads), tuple(timelines), settings)


def _read_manifests(paths: Sequence[Path]) -> Iterator[Manifest]:
    try:
        documents = manifests.load([str(path) for path in paths], sys.stdin.buffer)
    except manifests.LoadError as error:
        raise ScenarioError(str(error)) from error
    for document in documents:
        location = f"{document.file}:{document.line}"
        if isinstance(document, manifests.Undecodable):
            raise ScenarioError(f"{location}: {document.message}")
        value = to_json(document.root)
        try:
            msgspec.convert(value, _Header)
        except msgspec.ValidationError as error:
            raise ScenarioError(f"{location}: {str(error).replace('`$.', '`')}") from error
        # Like kubectl, treat a null field as unset.
        value["metadata"] = {name: item for name, item in (value.get("metadata") or {}).items() if item is not None}
        yield Manifest(location, value)


def _parse_settings(manifest: Manifest) -> Settings:
    settings = _parse_spec(manifest, Settings)
    if settings.prometheus is None:
        return settings
    rules = Path(manifest.location.rpartition(":")[0]).parent / settings.prometheus.rules
    if not rules.is_file():
        raise _error(manifest, f"spec.prometheus.rules: file not found: {rules}")
    return msgspec.structs.replace(settings, prometheus=msgspec.structs.replace(settings.prometheus, rules=str(rules)))


def _parse_load(manifest: Manifest, existing: Sequence[Load]) -> Load:
    metadata = manifest.value["metadata"]
    if not metadata.get("name"):
        raise _error(manifest, "metadata.name is required")
    load = Load(
        metadata.get("namespace", "default"), metadata["name"], _parse_spec(manifest, LoadSpec), manifest.location
    )
    for other in existing:
        if (other.namespace, other.name) == (load.namespace, load.name):
            raise _error(manifest, f"the Load at {other.location} has the same name")
        if other.target_key == load.target_key:
            raise _error(manifest, f"the Load at {other.location} has the same target")
    return load


def _parse_spec(manifest: Manifest, spec_type: type[T]) -> T:
    try:
        return msgspec.convert(manifest.value.get("spec") or {}, spec_type)
    except msgspec.ValidationError as error:
        raise _error(manifest, str(error).replace("`$", "`spec").replace(" - at ", ", at ")) from error


def _error(manifest: Manifest, message: str) -> ScenarioError:
    return ScenarioError(f"{manifest.location}: {manifest.display_name}: {message}")
