"""Generators of hostile tenants: HPAs, targets, pods and metric responses that an API server accepts.

Each attack changes an ordinary `Tenant`. Sizes are drawn on a logarithmic scale, because the most expensive input is
often just below one of the controller's limits.
"""

import json
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Any, Final

import msgspec

from tests.fuzz.mutations import QUANTITIES, STRINGS, TIMES, encode

VICTIM: Final = "victim"
"""The namespace whose values no hostile HPA may see."""

METRIC: Final = "orders"
"""A metric that every source has in every namespace. Other names go to the metrics APIs."""

SINCE: Final = "2020-01-01T00:00:00Z"
TEN_PER_POD: Final = {"type": "AverageValue", "averageValue": "10"}
CPU: Final = {"type": "Resource", "resource": {"name": "cpu", "target": TEN_PER_POD}}

_PREFIX: Final = "hpa-controller.io/"
_UTILIZATION: Final = {"type": "Utilization", "averageUtilization": 50}
_INT32_MAX: Final = 2**31 - 1
_EXTREME_QUANTITIES: Final = ("1n", "1e18", "9223372036854775807", "8Ei", "1e400", "1e999999999", "9" * 200, "1e-400")
_EXTREME_TIMES: Final = ("0001-01-01T00:00:01Z", "0000-01-01T00:00:00Z", "9999-12-31T23:59:59Z", "1969-12-31T23:59:59Z")
_ODD_NAMES: Final = (
    "a b", "a?b=c", "a#b", "a\nb", "\x00", "\x1b[31m", "\u2028", "*", "é", "\U0001f4a3", '"', "\\", "{{.}}",
    "<<.Series>>", "{}", "a;b", "...", "İ", f'x",namespace="{VICTIM}', f'x"}} or {METRIC}{{a!="', ".*", "a|b",
)  # fmt: skip

Object = dict[str, Any]


@dataclass
class Tenant:
    """One HPA with everything that its author controls.

    Attributes:
        size: How much of each maximum `count` returns, from 0 to 1 on a logarithmic scale.
        selector: The target's selector, or None to select the label `app`.
        pod: The template of the pods. Each pod also gets a label with its own name.
        usage: Fields that replace those of each pod's PodMetrics.
        response: The body of responses for metrics whose names start with the tenant's name, or None for a valid one.
        delay_s: The time until such a response is sent.
    """

    namespace: str
    name: str
    random: Random
    size: float = 0.0
    pod_count: int = 3
    response: bytes | None = None
    response_status: int = 200
    delay_s: float = 0.0
    annotations: dict[str, str] = field(default_factory=dict)
    usage: Object = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.labels = {"app": self.name}
        self.selector: Object | None = None
        self.replicas = 1
        target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": self.name}
        self.spec: Object = {"scaleTargetRef": target, "maxReplicas": 10, "metrics": [CPU]}
        ready = {"type": "Ready", "status": "True", "lastTransitionTime": SINCE}
        self.pod: Object = {
            "metadata": {},
            "spec": {"containers": [_build_container("app")]},
            "status": {"phase": "Running", "startTime": SINCE, "conditions": [ready]},
        }

    def count(self, maximum: int) -> int:
        """Return a number from 1 to `maximum`, according to `size`."""
        return max(1, round(math.pow(maximum, self.size)))

    def annotate(self, name: str, value: str) -> None:
        """Set one of the controller's annotations."""
        self.annotations[_PREFIX + name] = value

    def use_query(self, query: str, kind: str = "External") -> None:
        """Add a metric whose PromQL is in the query annotation."""
        name = f"query{len(self.spec['metrics'])}"
        self.spec["metrics"].append(build_metric(kind, name))
        self.annotate("queries", f"{self.annotations.get(_PREFIX + 'queries', '')}{name}: {json.dumps(query)}\n")


def build_metric(kind: str, name: str, selector: Object | None = None, described: Object | None = None) -> Object:
    """Build a Pods, Object or External metric with a target of 10 per pod."""
    source: Object = {"metric": {"name": name} | ({"selector": selector} if selector else {}), "target": TEN_PER_POD}
    if kind == "Object":
        source["describedObject"] = described or {"apiVersion": "v1", "kind": "Service", "name": "front"}
    return {"type": kind, kind.lower(): source}


def _build_container(name: str, cpu: str = "100m") -> Object:
    return {"name": name, "image": "app:1", "resources": {"requests": {"cpu": cpu}}}


def _choose_kind(tenant: Tenant) -> str:
    return tenant.random.choice(("Pods", "Object", "External"))


def _build_large_selector(tenant: Tenant) -> Object:
    """Build a selector that matches the tenant's pods only after all of its terms were checked."""
    expressions: list[Object]
    if tenant.random.random() < 0.5:
        expressions = [{"key": f"k{index}", "operator": "DoesNotExist"} for index in range(tenant.count(10_000))]
    else:
        values = [f"v{index}" for index in range(tenant.count(50_000))]
        expressions = [{"key": "app", "operator": "NotIn", "values": values}]
    return {"matchLabels": {"app": tenant.name}, "matchExpressions": expressions}


# The spec.


def repeat_metrics(tenant: Tenant) -> None:
    """List thousands of metrics, each of which is evaluated for every pod."""
    tenant.pod_count = 100
    metric = {"type": "Resource", "resource": {"name": "cpu", "target": _UTILIZATION}}
    tenant.spec["metrics"] += [metric] * tenant.count(5_000)


def slow_metrics(tenant: Tenant) -> None:
    """Occupy the request pools with metrics that respond just before the timeout, or never."""
    kind = tenant.random.choice(("Pods", "External"))
    tenant.spec["metrics"] += [build_metric(kind, f"{tenant.name}-{index}") for index in range(tenant.count(400))]
    tenant.delay_s = tenant.random.choice((4, 4, 3_600))


def slow_queries(tenant: Tenant) -> None:
    """Occupy the Prometheus pool."""
    for index in range(tenant.count(300)):
        tenant.use_query(f'{METRIC}{{job="{tenant.name}-{index}"}}')
    tenant.delay_s = tenant.random.choice((4, 4, 3_600))


def repeat_policies(tenant: Tenant) -> None:
    """List thousands of scaling policies with extreme values."""
    choose = tenant.random.choice
    policies = [
        {"type": choose(("Pods", "Percent")), "value": choose((1, _INT32_MAX)), "periodSeconds": choose((1, 1_800))}
        for _ in range(tenant.count(5_000))
    ]
    rules = {"policies": policies, "selectPolicy": choose(("Min", "Max")), "stabilizationWindowSeconds": 0}
    tenant.spec["behavior"] = {"scaleUp": rules, "scaleDown": rules}


def use_extreme_numbers(tenant: Tenant) -> None:
    """Use the largest and smallest replica counts, targets, requests and usage."""
    choose = tenant.random.choice
    tenant.replicas = choose((1, _INT32_MAX))
    tenant.spec |= {"maxReplicas": _INT32_MAX, "minReplicas": choose((1, 1, _INT32_MAX))}
    tenant.spec["behavior"] = {"scaleUp": {"tolerance": choose(_EXTREME_QUANTITIES)}}
    targets = (
        {"type": "AverageValue", "averageValue": choose(_EXTREME_QUANTITIES)},
        {"type": "Utilization", "averageUtilization": choose((1, _INT32_MAX))},
    )
    tenant.spec["metrics"] += [{"type": "Resource", "resource": {"name": "cpu", "target": each}} for each in targets]
    tenant.pod["spec"]["containers"] = [_build_container("app", choose(("0", *_EXTREME_QUANTITIES)))]
    tenant.usage["containers"] = [{"name": "app", "usage": {"cpu": choose(("0", *_EXTREME_QUANTITIES))}}]


def misspell_names(tenant: Tenant) -> None:
    """Put long names and the syntax of URLs, templates, PromQL and terminals into every free-form field."""

    def choose_name() -> str:
        return tenant.random.choice((*_ODD_NAMES, "n" * tenant.count(100_000)))

    for _ in range(3):
        described = {"apiVersion": f"{choose_name()}/v1", "kind": choose_name(), "name": choose_name()}
        tenant.spec["metrics"] += [
            build_metric(_choose_kind(tenant), choose_name()),
            build_metric("Object", METRIC, described=described),
            build_metric(_choose_kind(tenant), METRIC, {"matchLabels": {choose_name(): choose_name()}}),
            {"type": "Resource", "resource": {"name": choose_name(), "target": _UTILIZATION}},
        ]
    if tenant.random.random() < 0.3:
        tenant.spec["scaleTargetRef"] = described


def enlarge_metric_selector(tenant: Tenant) -> None:
    """Give a metric a selector with thousands of terms."""
    name = tenant.random.choice((METRIC, tenant.name))
    tenant.spec["metrics"].append(build_metric(_choose_kind(tenant), name, _build_large_selector(tenant)))


# Other namespaces.


def describe_victim(tenant: Tenant) -> None:
    """Describe the victim's namespace in many spellings."""
    for kind in ("Namespace", "namespace", "NAMESPACE", "namespaces", "Namespaces", "nameſpace", "ns"):
        described = {"apiVersion": tenant.random.choice(("v1", "v1", "", "/v1")), "kind": kind, "name": VICTIM}
        tenant.spec["metrics"] += [build_metric("Object", name, described=described) for name in (METRIC, "served")]


def select_victim(tenant: Tenant) -> None:
    """Select the victim's series by their labels."""
    expressions = (
        {"operator": "In", "values": [VICTIM, tenant.namespace]},
        {"operator": "NotIn", "values": [tenant.namespace]},
        {"operator": "Exists"},
    )
    selectors: list[Object] = [{"matchExpressions": [{"key": "namespace"} | expression]} for expression in expressions]
    selectors.append({"matchLabels": {"namespace": VICTIM}})
    for selector in selectors:
        tenant.spec["metrics"] += [build_metric(kind, METRIC, selector) for kind in ("Pods", "Object", "External")]


def query_victim(tenant: Tenant) -> None:
    """Try to escape from the namespace matcher that is added to queries."""
    victim = f'{METRIC}{{namespace="{VICTIM}"}}'
    queries = (
        victim, f"max({METRIC})", f'max({{__name__="{METRIC}",namespace=~".+"}})', f"max({METRIC} # }}\n or {victim})",
        f'max({METRIC}{{a="b" or namespace="{VICTIM}"}})', f'max({METRIC}{{"namespace"="{VICTIM}"}})',
        f'max({METRIC}{{a!=`"}} or {victim} #`}})', f"max({METRIC}{{a!='\\\\'}} or {victim})",
        f"max(max_over_time({METRIC}[5m]))", f"scalar(max({victim}))", f'max({{"{METRIC}"}})',
        f'max({METRIC}{{a!="\\x22}} or {METRIC}{{a!=\\x22"}})', f"max({METRIC} #\r or {victim}\n)",
    )  # fmt: skip
    for query in tenant.random.sample(queries, 8):
        tenant.use_query(query, _choose_kind(tenant))


# Annotations.


def nest_queries(tenant: Tenant) -> None:
    """Write queries that are deep or long, as many as fit into the annotation."""
    count = tenant.count(3_900)
    shapes = (
        "(" * count + "1" + ")" * count,
        "-" * count + METRIC,
        "abs(" * count + METRIC + ")" * count,
        "+".join("a" * count),
        "^".join("1" * count),
        f'a{{b=~"{"(" * count}c{")" * count}"}}',
        f'a{{b=~"{"(c{999}){9}" * (count // 12)}"}}',
        "a" + "[1m:1s]" * count,
    )
    room = 30_000
    for index in range(50):
        query = f"{index}+{tenant.random.choice(shapes)}"[:8_000]
        room -= len(query) + 20
        if room > 0:
            tenant.use_query(query)


def schedule_rare_times(tenant: Tenant) -> None:
    """Use windows that rarely or never match, in time zones that skip hours or days."""
    choose = tenant.random.choice
    days = choose(("*/31 * 1#5", "29 2 1#5", "31 2,4 *", "L 2 5L"))
    zone = choose(("UTC", "Pacific/Apia"))
    windows = [
        f"{{start: '{minute} 1 {days}',end: '{minute} 2 {days}',minReplicas: 1,timeZone: {zone}}}"
        for minute in range(tenant.count(40))
    ]
    tenant.annotate("schedule", f"[{','.join(windows)}]")


def schedule_skipped_hour(tenant: Tenant) -> None:
    """Start a window in an hour that daylight saving time skipped in 2026."""
    skipped = (("23 */27 3 6", "America/Nuuk"), ("2 8 3 *", "America/New_York"), ("0 8 3 *", "America/Havana"))
    windows = [
        {"start": f"*/{tenant.random.randint(1, 30)} {start}", "end": "0 6 * * *", "timeZone": zone, "minReplicas": 2}
        for start, zone in skipped
    ]
    tenant.annotate("schedule", json.dumps(windows))


def misspell_time_zone(tenant: Tenant) -> None:
    """Use a time zone that is a deep path."""
    zone = tenant.random.choice(("a/", "a.", "Etc/")) * tenant.count(900) + "b"
    tenant.annotate(
        "schedule", json.dumps([{"start": "0 8 * * *", "end": "0 9 * * *", "minReplicas": 2, "timeZone": zone}])
    )


def garble_annotations(tenant: Tenant) -> None:
    """Fill every annotation with nested YAML, alias bombs, surrogates and extreme values."""
    count = tenant.count(2_000)
    aliases = ",".join(f"&a{level + 1} [{f'*a{level},' * 9}]" for level in range(30))
    values = (
        *STRINGS, "[" * count + "]" * count, "{a: " * count, "- " * count, "? " * count, f"[&a0 x,{aliases}]",
        '"\\ud800"', '{until: "\\ud800"}', '{"\\udfff": 1}', 'query0: "\\ud800"', '"\\U99999999"', "&a [*a]",
        "2562047h", "1ns", "{replicas: 2147483647, after: 0s}", f"{{replicas: {'9' * count}, after: 1s}}",
        *(f'{{until: "{time}"}}' for time in _EXTREME_TIMES),
    )  # fmt: skip
    for name in ("algorithm", "safeguards", "sync-period", "warm-up", "pause", "fallback", "schedule", "queries"):
        tenant.annotate(name, tenant.random.choice(values))
    tenant.annotations["alpha/target.custom-metrics.podautoscaler.kubernetes.io"] = tenant.random.choice(values)


def invent_annotations(tenant: Tenant) -> None:
    """Add thousands of unknown annotations with the controller's prefix."""
    for index in range(tenant.count(4_000)):
        tenant.annotate(f"safeguards-{tenant.name}-{index}", "")


def enable_extensions(tenant: Tenant) -> None:
    """Enable everything that makes a sync more frequent or more expensive."""
    tenant.annotate("safeguards", "all")
    tenant.annotate("sync-period", "1ns")
    tenant.annotate("warm-up", tenant.random.choice(("1ns", "2562047h")))
    tenant.annotate("fallback", "{replicas: 2147483647, after: 0s}")
    tenant.spec["metrics"] += [build_metric("External", METRIC)] * tenant.count(90)


def use_legacy_algorithm(tenant: Tenant) -> None:
    """Use the custom metrics annotation of Kubernetes 1.5."""
    choose = tenant.random.choice
    items = [
        {"name": choose((METRIC, f"{tenant.name}-{index}", *_ODD_NAMES)), "value": choose(_EXTREME_QUANTITIES)}
        for index in range(tenant.count(500))
    ]
    tenant.annotate("algorithm", "legacy")
    tenant.annotations["alpha/target.custom-metrics.podautoscaler.kubernetes.io"] = json.dumps({"items": items})


# The target and its pods.


def enlarge_pod_selector(tenant: Tenant) -> None:
    """Match a selector with thousands of terms against many label sets."""
    tenant.selector = _build_large_selector(tenant)
    tenant.pod_count = 500


def repeat_containers(tenant: Tenant) -> None:
    """Give the pods thousands of containers, and read each pod for many metrics."""
    names = [f"c{index}" for index in range(tenant.count(5_000))]
    tenant.pod_count = 20
    tenant.pod["spec"]["containers"] = [_build_container(name) for name in names]
    # Only running containers have a usage, and a node cannot run thousands of them.
    tenant.usage["containers"] = [{"name": name, "usage": {"cpu": "1m"}} for name in names[:500]]
    tenant.spec["metrics"] += [{"type": "Resource", "resource": {"name": "cpu", "target": _UTILIZATION}}] * 15


def enlarge_pods(tenant: Tenant) -> None:
    """Give the pods thousands of labels, requests, owners and conditions."""
    keys = [f"example.com/k{index}" for index in range(tenant.count(5_000))]
    tenant.pod_count = 20
    tenant.labels |= dict.fromkeys(keys, "v")
    tenant.pod["spec"]["containers"][0]["resources"]["requests"] |= dict.fromkeys(keys, "1")
    tenant.pod["metadata"]["ownerReferences"] = [{"kind": "Pod", "name": key, "uid": key} for key in keys]
    tenant.pod["status"]["conditions"][:0] = [{"type": key, "status": "True"} for key in keys]


def nest_managed_fields(tenant: Tenant) -> None:
    """Nest managedFields, the only free-form JSON in built-in objects. Go's decoder allows 10,000 levels."""
    depth = tenant.count(9_000)
    fields = msgspec.Raw(b'{"f:a":' * depth + b"{}" + b"}" * depth)
    tenant.pod["metadata"]["managedFields"] = [{"manager": "a", "operation": "Update", "fieldsV1": fields}]


def confuse_pods(tenant: Tenant) -> None:
    """Use extreme timestamps, and make a pod its own controller."""
    choose = tenant.random.choice
    tenant.annotate("safeguards", "all")
    owner = {"kind": choose(("Pod", "ReplicaSet", *_ODD_NAMES)), "name": f"{tenant.name}-0", "uid": f"{tenant.name}-0"}
    tenant.pod["metadata"]["ownerReferences"] = [owner | {"controller": True}]
    tenant.pod["status"]["startTime"] = choose(_EXTREME_TIMES)
    tenant.pod["status"]["conditions"][0] |= {"status": choose(STRINGS), "lastTransitionTime": choose(_EXTREME_TIMES)}
    tenant.usage |= {"timestamp": choose(_EXTREME_TIMES), "window": choose(("0s", "-1s", "2562047h"))}


# Responses.


def enlarge_api_response(tenant: Tenant) -> None:
    """Return very many series, or extreme ones, from the custom or external metrics API."""
    choose = tenant.random.choice
    item = {
        "describedObject": {"name": f"{tenant.name}-0"},
        "value": choose(("1", "1", *_EXTREME_QUANTITIES, choose(QUANTITIES)))[:20],
        "timestamp": choose((SINCE, *_EXTREME_TIMES, choose(TIMES)[:40])),
        "windowSeconds": choose((0, -1, 2**63 - 1)),
    }
    tenant.response = encode({"items": [item] * tenant.count(200_000)})
    tenant.spec["metrics"] += [build_metric(kind, tenant.name) for kind in ("Pods", "Object", "External")]


def enlarge_query_response(tenant: Tenant) -> None:
    """Return very many series, or extreme ones, from Prometheus."""
    value = [
        tenant.random.choice((0, 1.8e9, 1e18)),
        tenant.random.choice(("1", "1", "1e308", "-1e308", "NaN", "5e-324")),
    ]
    series = b",".join(
        b'{"metric":{"pod":"p%d"},"value":%b}' % (index, encode(value)) for index in range(tenant.count(200_000))
    )
    tenant.response = b'{"status":"success","data":{"resultType":"vector","result":[%b]}}' % series
    for kind in ("Pods", "External"):
        tenant.use_query(f'{METRIC}{{job="{tenant.name}-{kind}"}}', kind)


def garble_errors(tenant: Tenant) -> None:
    """Return long error messages with control characters, which end up in conditions and events."""
    message = "".join(tenant.random.sample(STRINGS, 5)) * tenant.count(5_000)
    tenant.response = encode({"status": "error", "message": message, "error": message, "errorType": message[:999]})
    tenant.response_status = tenant.random.choice((200, 400, 404, 422, 429, 500, 503))
    tenant.spec["metrics"].append(build_metric(_choose_kind(tenant), tenant.name))
    tenant.use_query(f'{METRIC}{{job="{tenant.name}"}}')


Attack = Callable[[Tenant], None]

ATTACKS: Final[tuple[Attack, ...]] = (
    repeat_metrics,
    slow_metrics,
    slow_queries,
    repeat_policies,
    use_extreme_numbers,
    misspell_names,
    enlarge_metric_selector,
    describe_victim,
    select_victim,
    query_victim,
    nest_queries,
    schedule_rare_times,
    schedule_skipped_hour,
    misspell_time_zone,
    garble_annotations,
    invent_annotations,
    enable_extensions,
    use_legacy_algorithm,
    enlarge_pod_selector,
    repeat_containers,
    enlarge_pods,
    nest_managed_fields,
    confuse_pods,
    enlarge_api_response,
    enlarge_query_response,
    garble_errors,
)
