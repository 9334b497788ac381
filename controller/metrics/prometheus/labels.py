"""Map between Prometheus labels and Kubernetes resources, like prometheus-adapter's `ResourceConverter`."""

from collections.abc import Iterable
from typing import Final

from controller.metrics.prometheus.go_regex import GoRegex, RegexError
from controller.metrics.prometheus.mapper import ResourceNames
from controller.metrics.prometheus.rules import GroupResource, ResourceMapping
from controller.metrics.prometheus.template_lexer import TemplateError

NAMESPACES: Final = GroupResource("", "namespaces")
PODS: Final = GroupResource("", "pods")
_SANITIZED: Final = str.maketrans("._", "__") | str.maketrans("-", "_")


class MappingError(Exception):
    """A label or resource cannot be mapped."""


class LabelMapping:
    """A rule's `resources` section, resolved against API discovery.

    The template is used in both directions. Rendered with a resource, it produces a label. Rendered with capture
    groups, it produces a pattern that matches labels.
    """

    def __init__(self, mapping: ResourceMapping, names: ResourceNames) -> None:
        """Resolve the mapping. Raise MappingError for an unknown resource or an invalid template."""
        self._mapping = mapping
        self._names = names
        self._resources: dict[str, GroupResource | None] = {}
        self._labels: dict[GroupResource, str] = {}
        for label, wanted in mapping.overrides:
            found = names.find(wanted)
            if found is None:
                raise MappingError(f"unknown API resource {wanted} in the override for label {label!r}")
            self._resources[label] = found
            self._labels[found] = label
        self._pattern = self._build_pattern()

    def resources_of(self, labels: Iterable[str]) -> set[GroupResource]:
        """Return the resources that these labels refer to."""
        return {found for label in labels if (found := self._resource(label)) is not None}

    def label_of(self, resource: GroupResource) -> str:
        """Return the label for a resource. Raise MappingError if the rule defines none."""
        label = self._labels.get(resource)
        if label is None:
            label = self._labels[resource] = self._render_label(resource)
        return label

    def _render_label(self, resource: GroupResource) -> str:
        template = self._mapping.template
        if template is None:
            raise MappingError(f"no override for {resource}, and resources.template is unset")
        group = resource.group.translate(_SANITIZED)
        try:
            label = template.render({"Group": group, "Resource": self._names.singular(resource.resource)})
        except TemplateError as error:
            raise MappingError(f"the template {template.text!r} cannot be rendered: {error}") from error
        if not label:
            raise MappingError(f"the template {template.text!r} produces no label for {resource}")
        return label

    def _resource(self, label: str) -> GroupResource | None:
        if label not in self._resources:
            groups = None if self._pattern is None else self._pattern.find_groups(label)
            self._resources[label] = (
                None if groups is None else self._names.find(GroupResource(groups.get("group", ""), groups["resource"]))
            )
        return self._resources[label]

    def _build_pattern(self) -> GoRegex | None:
        template = self._mapping.template
        if template is None:
            return None
        try:
            text = template.render({"Group": "(?P<group>.+?)", "Resource": "(?P<resource>.+?)"})
            pattern = GoRegex(f"^{text}$")
        except (TemplateError, RegexError) as error:
            raise MappingError(f"the template {template.text!r} is not a valid label pattern: {error}") from error
        if "resource" not in pattern.names:
            raise MappingError(f"the template {template.text!r} has no <<.Resource>>")
        return pattern
