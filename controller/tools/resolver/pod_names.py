"""Match the pods of a workload by their generated names."""

from typing import Final

from controller.api.spec import Reference

_GENERATED_PREFIX_MAX: Final = 58
_SUFFIX: Final = "[bcdfghjklmnpqrstvwxz24-9]{5}"
_HASH_DIGIT: Final = "[4-9bcdf]"
"""A pod template hash is a 32-bit decimal number in these digits. A CronJob's timestamp starts with 2 or 3."""

_HASH_MIN: Final = 6
"""Only one hash in 40,000 is shorter, whereas name parts such as `db` are common."""

_HASH_MAX: Final = 10


def build_pod_name_pattern(target: Reference) -> str:
    """Return a regular expression for the names of a workload's pods. cAdvisor's series have no pod labels."""
    name = target.name.replace(".", "[.]")
    if target.kind == "StatefulSet":
        return f"{name}-[0-9]+"
    # The API server truncates the prefix of a generated name, which can cut off some or all of the hash.
    prefix = f"{target.name}-"[:_GENERATED_PREFIX_MAX].replace(".", "[.]")
    room = _GENERATED_PREFIX_MAX - len(target.name) - 1
    if room <= 0 or target.kind in ("ReplicaSet", "ReplicationController"):
        return prefix + _SUFFIX
    if target.kind not in ("Deployment", "Rollout"):
        # A custom resource can create its pods directly or through any other workload.
        return f"{prefix}([0-9]+|([0-9a-f]+-|[0-9a-f]{{{room}}})?{_SUFFIX})"
    template_hash = f"{_HASH_DIGIT}{{{_HASH_MIN},{_HASH_MAX}}}-"
    if room <= _HASH_MAX:
        template_hash = f"({template_hash}|{_HASH_DIGIT}{{{room}}})"
    return prefix + template_hash + _SUFFIX
