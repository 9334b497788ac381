"""Warnings about the `hpa-controller.io/` annotations."""

import difflib
from collections.abc import Iterator
from typing import Any, Final

from controller.analysis.lint.findings import LintWarning
from controller.api.extensions import KEYS, PREFIX, Extensions, parse_extensions
from controller.api.legacy_annotations import TARGETS_KEY

_PATH: Final = ("metadata", "annotations")


def check_extensions(metadata: dict[str, Any], spec: dict[str, Any]) -> Iterator[LintWarning]:
    """Warn about invalid values, misspelled keys, and values that cannot take effect."""
    annotations = metadata.get("annotations") or {}
    extensions = parse_extensions(annotations)
    for key, problem in extensions.problems:
        yield LintWarning("invalid-annotation", (*_PATH, key), f"will be ignored: {problem}")
    for key in annotations:
        if not key.startswith(PREFIX) and (similar := difflib.get_close_matches(key.lower(), KEYS, n=1, cutoff=0.85)):
            yield LintWarning("invalid-annotation", (*_PATH, key), f"will be ignored: did you mean {similar[0]}?")
    yield from _check_legacy(extensions, spec)

    floors = [("schedule", window.min_replicas) for window in extensions.schedule]
    if extensions.fallback is not None:
        floors.append(("fallback", extensions.fallback.replicas))
    for name, replicas in floors:
        if replicas > spec.get("maxReplicas", replicas):
            message = f"{replicas} replicas will be limited to maxReplicas {spec['maxReplicas']}; change one of them"
            yield LintWarning("ineffective-annotation", (*_PATH, PREFIX + name), message)
    if extensions.warm_up_ns and extensions.safeguards is not None and "rollout" not in extensions.safeguards:
        message = f"has no effect unless {PREFIX}safeguards includes rollout"
        yield LintWarning("ineffective-annotation", (*_PATH, f"{PREFIX}warm-up"), message)


def _check_legacy(extensions: Extensions, spec: dict[str, Any]) -> Iterator[LintWarning]:
    if (targets := extensions.custom_targets) is not None:
        if targets.problem:
            yield LintWarning("invalid-annotation", (*_PATH, TARGETS_KEY), targets.problem)
        elif extensions.algorithm != "legacy":
            message = f"only the legacy algorithm reads it; use a Pods metric, or set {PREFIX}algorithm: legacy"
            yield LintWarning("ineffective-annotation", (*_PATH, TARGETS_KEY), message)
    if extensions.algorithm == "legacy" and (spec.get("behavior") or "rollout" in (extensions.safeguards or ())):
        message = "the legacy algorithm ignores spec.behavior and the rollout safeguard"
        yield LintWarning("ineffective-annotation", (*_PATH, f"{PREFIX}algorithm"), message)
