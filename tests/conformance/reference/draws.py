"""Random specs, pods and metric values, biased towards the algorithm's boundaries.

Values are small enough to avoid int32 overflow, where upstream's result depends on the CPU architecture.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

Json = dict[str, Any]

_TARGETS: Final = ["100m", "101m", "250m", "999m", "1", "1001m", "1.", "2", "10", "64", "0.1", ".5", "1e2", "0.5Ki"]
_REQUESTS: Final = ["0", "0.0", "10m", "100m", "250m", "500m", "1", "1500m", "0.1", "1e-1", "100000000n", "+1", "64Mi"]
_VALUES: Final = [
    *("0", "0m", "0.0", "1n", "1e-9", "1e-10", "100n", "999999n", "1000000n", "1500u", "1m", "1e-3", "99m"),
    *("100m", "101m", "0.1", ".5", "0.5Ki", "999m", "1", "1.", "+1", "1001m", "1e1", "12E0", "-1", "-250m", "-1n"),
]
_AGES_S: Final = [0, 1, 14, 15, 16, 29, 30, 31, 59, 60, 61, 100, 119, 120, 121, 299, 300, 301, 400, 1000]
_LOADS: Final = [0, 0.2, 0.5, 0.89, 0.9, 0.901, 0.95, 1, 1, 1.05, 1.099, 1.1, 1.101, 1.5, 2, 5]
_SELECTORS: Final = [
    *("", "app in (web,other)", "app!=web", "tier", "!tier", "app=web,tier notin (x)", "app==web"),
    *(" app = web ", "app=web,", "app=web,tier>1", "tier<2", "bad selector !!", "app in ()", "a=b=c"),
    *("x>1", "app in (web", "-x=1", "app=web.."),
]
_OBJECTS: Final = [
    {"kind": "Service", "name": "web", "apiVersion": "v1"},
    {"kind": "Ingress", "name": "main", "apiVersion": "networking.k8s.io/v1"},
    {"kind": "Namespace", "name": "default", "apiVersion": "v1"},
]
_METRIC_SELECTORS: Final = [
    {"matchLabels": {"verb": "GET"}},
    {"matchExpressions": [{"key": "queue", "operator": "In", "values": ["a", "b"]}]},
]
SOURCES: Final = ["Resource", "Resource", "ContainerResource", "Pods", "Object", "External"]
SOURCES_FROM_ZERO: Final = ["Object", "External"]


def target_quantity(rng: random.Random) -> str:
    """Draw a positive target quantity."""
    return rng.choice(_TARGETS) if rng.random() < 0.5 else f"{rng.randint(100, 50_000)}m"


def value(rng: random.Random) -> str:
    """Draw a metric value, which is occasionally negative."""
    return rng.choice(_VALUES) if rng.random() < 0.4 else f"{rng.randint(0, 5000)}m"


def near(target: str, replicas: int, rng: random.Random) -> str:
    """Draw a value that is usually near `target` × `replicas`, including the tolerance boundaries."""
    if not target.removesuffix("m").isdigit() or rng.random() < 0.3:
        return value(rng)
    milli = int(target.removesuffix("m")) * (1 if target.endswith("m") else 1000)
    return f"{int(milli * rng.choice(_LOADS) * max(replicas, 1))}m"


def age_s(rng: random.Random) -> int:
    """Draw an age near a common period or window length."""
    return rng.choice(_AGES_S)


def selector(rng: random.Random) -> str:
    """Draw a scale selector, which is occasionally unusual or malformed."""
    return rng.choice(_SELECTORS) if rng.random() < 0.04 else "app=web"


def settings(recorded: Json, rng: random.Random) -> Json:
    """Randomize some of the recorded settings."""
    changed: Json = {
        "downscaleStabilization": rng.choice([1, 15, 30, 60, 120, 300, 600]),
        "cpuInitializationPeriod": rng.choice([0, 1, 30, 60, 120, 300]),
        "initialReadinessDelay": rng.choice([0, 1, 15, 30, 60, 300]),
        "tolerance": rng.choice([0.0, 0.01, 0.05, 0.1, 0.2, 0.3, 0.5, 1.0, 1.5]),
    }
    drawn = recorded | {name: item for name, item in changed.items() if rng.random() < 0.3}
    gates = ("HPAScaleToZero", "HPAGeneration", "HPAOptimizedSelectorStore", "PodLevelResources")
    drawn["featureGates"] = {gate: rng.random() < 0.5 for gate in gates if rng.random() < 0.3}
    return drawn


def metric(number: int, sources: Sequence[str], rng: random.Random) -> Json:
    """Draw a MetricSpec of a type in `sources`. `number` makes its name unique."""
    source = rng.choice(sources)
    average = {"type": "AverageValue", "averageValue": target_quantity(rng)}
    if source in ("Resource", "ContainerResource"):
        percent = rng.choice([10, 50, 60, 75, 80, 99, 100, 101, 200, 1000])
        target = rng.choice([{"type": "Utilization", "averageUtilization": percent}, average])
        described: Json = {"name": rng.choice(["cpu", "cpu", "memory"]), "target": target}
        if source == "Resource":
            return {"type": source, "resource": described}
        container = rng.choice(["app", "app", "sidecar", "none"])
        return {"type": source, "containerResource": described | {"container": container}}
    named: Json = {"name": f"metric-{number}"}
    if rng.random() < 0.2:
        named["selector"] = rng.choice(_METRIC_SELECTORS)
    target = average if source == "Pods" else rng.choice([{"type": "Value", "value": target_quantity(rng)}, average])
    described = {"metric": named, "target": target}
    if source == "Object":
        described["describedObject"] = rng.choice(_OBJECTS)
    return {"type": source, source.lower(): described}


def _rules(rng: random.Random) -> Json:
    policies = [
        {
            "type": rng.choice(["Pods", "Percent"]),
            "value": rng.choice([1, 2, 3, 4, 5, 10, 20, 33, 50, 67, 99, 100, 101, 150, 200, 900]),
            "periodSeconds": rng.choice([1, 15, 30, 45, 60, 90, 120, 180, 600, 1800]),
        }
        for _ in range(rng.randint(1, 3))
    ]
    drawn: Json = {"selectPolicy": rng.choice(["Max", "Max", "Min", "Disabled"]), "policies": policies}
    if rng.random() < 0.3:
        drawn["tolerance"] = rng.choice(
            ["0", "10m", "50m", "0.05", "100m", "0.1", "300m", "500m", "33333333n", "1", "1.5"]
        )
    return drawn


def behavior(rng: random.Random) -> Json:
    """Draw a defaulted `spec.behavior`."""
    drawn = {"scaleUp": _rules(rng), "scaleDown": _rules(rng)}
    windows_s = [0, 0, 1, 15, 30, 45, 60, 120, 300, 3600]
    drawn["scaleUp"]["stabilizationWindowSeconds"] = rng.choice(windows_s)
    if rng.random() < 0.8:
        drawn["scaleDown"]["stabilizationWindowSeconds"] = rng.choice(windows_s)
    return drawn


def limits(spec: Json, rng: random.Random) -> None:
    """Randomize a spec's replica bounds and behavior in place."""
    if rng.random() < 0.6:
        spec.pop("behavior", None)
        if rng.random() < 0.85:
            spec["behavior"] = behavior(rng)
    may_be_zero = any(item["type"] in SOURCES_FROM_ZERO for item in spec["metrics"])
    least = rng.choice([0, 0, 1, 2, 3, 10] if may_be_zero else [1, 1, 2, 3, 5, 10])
    spec["minReplicas"] = least
    spec["maxReplicas"] = max(least, rng.choice([1, 3, 10, 20, 29, 100, 1000, 5000, 2**31 - 1]))


def pod(t: int, rng: random.Random) -> Json:
    """Draw a pod at time `t`, which may be unready, failed or without requests."""
    containers: list[Json] = [{"name": "app"}]
    if rng.random() < 0.3:
        containers.append({"name": "sidecar"})
    for item in containers:
        if rng.random() < 0.93:
            item["requests"] = _requests(rng, 0.95)
    phase = rng.choice(["Running"] * 8 + ["Pending", "Failed", "Succeeded", "Unknown", ""])
    drawn: Json = {"phase": phase, "containers": containers}
    if rng.random() < 0.95:
        drawn["start"] = t - age_s(rng)
    if rng.random() < 0.92:
        drawn["ready"] = {"status": rng.choice(["True"] * 5 + ["False", "Unknown"]), "since": t - age_s(rng)}
    if rng.random() < 0.06:
        drawn["deleted"] = t + rng.randint(-30, 30)
    if rng.random() < 0.25:
        drawn["initContainers"] = [_init_container(rng) for _ in range(rng.randint(1, 3))]
    if rng.random() < 0.2:
        drawn["podRequests"] = _requests(rng, 0.6)
    if rng.random() < 0.08:
        drawn["labels"] = rng.choice([{"app": "other"}, {"app": "web", "tier": "x"}, {"app": "web", "tier": "2"}, {}])
    return drawn


def _init_container(rng: random.Random) -> Json:
    drawn: Json = {"name": "init", "requests": _requests(rng, 0.8)}
    return drawn | {"restartPolicy": "Always"} if rng.random() < 0.5 else drawn


def _requests(rng: random.Random, share: float) -> Json:
    return {resource: rng.choice(_REQUESTS) for resource in ("cpu", "memory") if rng.random() < share}
