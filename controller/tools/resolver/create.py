"""Prepare the HPA of `kubectl hpa create`: its metric's name, and what the installation still needs."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import count

import yaml
from msgspec.structs import replace

from controller.api.annotations import get_queries
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import ExternalMetric, ObjectMetric, PodsMetric
from controller.metrics.prometheus.rules import RulesError, parse_rules
from controller.tools.client.client import connect_controller
from controller.tools.client.options import ControllerLocation
from controller.tools.client.prometheus import ClusterAccess
from controller.tools.client.request import get_json
from controller.tools.errors import ResponseError, UnreachableError
from controller.tools.introspection.routes.sources import Sources
from controller.tools.resolver.definition import Definition, build_metric_name, dump_yaml
from controller.tools.summary import PATH as TOP_PATH
from controller.tools.summary import TopResponse


def choose_name(
    definition: Definition, owner: str, hpas: Sequence[HorizontalPodAutoscaler], sources: Sources | None
) -> Definition:
    """Rename a metric if another HPA of the namespace, or an installed rule, gives its name another meaning.

    A request to a metrics API does not name its HPA, so only equal queries may share a name.
    """
    used = [
        (metric.metric.name, get_queries(hpa.metadata).by_metric.get(metric.metric.name))
        for hpa in hpas
        for metric in hpa.spec.metrics
        if isinstance(metric, PodsMetric | ObjectMetric | ExternalMetric)
    ]
    used += (item for hpa in hpas for item in get_queries(hpa.metadata).by_metric.items())
    taken = {name for name, query in used if query != (None if definition.rule else definition.query)}
    taken |= {name for name, query in _list_rules(sources).items() if query != definition.query}
    name = build_metric_name(definition.name, is_rate=False, prefix=[] if definition.rule else [owner])
    names = (definition.name if number == 0 else name if number == 1 else f"{name}_{number}" for number in count())
    return replace(definition, name=next(name for name in names if name not in taken))


def _list_rules(sources: Sources | None) -> Mapping[str, str]:
    """Return the queries of the installed rules by their `name.as`."""
    with suppress(RulesError):
        rules = parse_rules(sources.rules if sources else "", "the installed rules")
        return {rule.name_as: rule.template.text.strip() for rule in (*rules.custom, *rules.external)}
    return {}


def is_rule_installed(definition: Definition, sources: Sources | None) -> bool:
    """Return whether the running controller has the definition's rule."""
    return _list_rules(sources).get(definition.name) == definition.query.strip()


def format_rule_steps(definition: Definition, sources: Sources | None, installed: str) -> tuple[str, str]:
    """Return the instruction that adds a rule to the `installed` rules, and the YAML and commands that it refers to."""
    rules = definition.build_rules()
    with suppress(yaml.YAMLError):
        document = yaml.safe_load(installed)
        if isinstance(document, dict) and ("externalRules" in document or isinstance(document.get("rules"), list)):
            rules = {"rules" if definition.is_per_pod else "externalRules": rules[definition.family]}
    if installed and not re.match("# Helm value", installed):
        reader = "the controller" if sources and sources.rules else "prometheus-adapter"
        return f"add this rule after the others in the rules of {reader}, and restart it", dump_yaml(rules)
    scope = f"--namespace {sources.namespace if sources and sources.namespace else 'hpa-system'}"
    values = dump_yaml({"rules": rules if installed else {"default": False, **rules}})
    upgrade = f"helm upgrade hpa-controller charts/hpa-controller {scope} --reuse-values --values values.yaml"
    if not installed:
        return "save this rule as values.yaml, and upgrade the release", f"{values}\n{upgrade}"
    # Helm replaces lists instead of merging them, so the file needs the installed rules too.
    download = f"helm get values hpa-controller {scope} --output yaml > values.yaml"
    return "add this rule after the others in values.yaml, and upgrade the release", f"{download}\n{values}\n{upgrade}"


async def is_other_controller_active(
    cluster: ClusterAccess, location: ControllerLocation, namespace: str
) -> bool | None:
    """Return whether another controller manages the HPAs of a namespace, or None if no HPA shows it yet."""
    with suppress(UnreachableError, ResponseError):
        async with connect_controller(location, (cluster.connection, cluster.client)) as controller:
            rows = [
                row for row in (await get_json(controller, TOP_PATH, TopResponse))[1].rows if row.synced_s is not None
            ]
        # The built-in controller manages all namespaces or none, but each namespace has its own mode.
        is_shadow = any(row.not_written == "shadow" for row in rows if row.namespace == namespace)
        return (is_shadow or any(row.not_written == "foreign-writer" for row in rows)) if rows else None
    return None


def find_obstacle(definition: Definition, sources: Sources, *, is_other_active: bool) -> str:
    """Return why the active controller could not read a metric whose rule, if any, is installed; or ""."""
    if definition.rule is not None:
        sources = replace(sources, query_annotations=True, serves_annotations=True)
    return sources.find_obstacle(definition.family, is_other_controller_active=is_other_active)
