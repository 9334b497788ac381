"""Detect HPAs that select the same pods, like upstream's HPA selector store."""

from collections.abc import Iterable, Mapping

from controller.api.selectors import Selector


class _Namespace:
    """The selectors of one namespace, indexed by a label that each selector requires."""

    __slots__ = ("by_label", "selectors", "unindexed")

    def __init__(self) -> None:
        self.selectors: dict[str, Selector | None] = {}
        self.by_label: dict[tuple[str, str], set[str]] = {}
        self.unindexed: set[str] = set()

    def set(self, name: str, selector: Selector | None) -> None:
        if self.selectors.get(name) == selector:
            self.selectors[name] = selector
            return
        self._unindex(name)
        self.selectors[name] = selector
        if selector is None:
            return
        labels = _index_labels(selector)
        for label in labels:
            self.by_label.setdefault(label, set()).add(name)
        if not labels:
            self.unindexed.add(name)

    def remove(self, name: str) -> None:
        self._unindex(name)
        self.selectors.pop(name, None)

    def matching(self, labels: Mapping[str, str]) -> Iterable[str]:
        candidates = set(self.unindexed)
        for label in labels.items():
            candidates |= self.by_label.get(label, set())
        for name in candidates:
            selector = self.selectors[name]
            if selector is not None and selector.matches(labels):
                yield name

    def _unindex(self, name: str) -> None:
        selector = self.selectors.get(name)
        if selector is None:
            return
        self.unindexed.discard(name)
        for label in _index_labels(selector):
            names = self.by_label[label]
            names.discard(name)
            if not names:
                del self.by_label[label]


class SelectorIndex:
    """The most recent pod selector of each HPA.

    A registered HPA matches no pods until its first sync stores a selector.
    """

    def __init__(self) -> None:
        self._namespaces: dict[str, _Namespace] = {}

    def register(self, namespace: str, name: str) -> bool:
        """Register an HPA without a selector. Return False if it was already registered."""
        registered = self._namespaces.setdefault(namespace, _Namespace())
        if name in registered.selectors:
            return False
        registered.set(name, None)
        return True

    def unregister(self, namespace: str, name: str) -> None:
        """Remove a deleted HPA."""
        registered = self._namespaces.get(namespace)
        if registered is not None:
            registered.remove(name)
            if not registered.selectors:
                del self._namespaces[namespace]

    def store(self, namespace: str, name: str, selector: Selector) -> None:
        """Store an HPA's selector, unless the HPA is no longer registered."""
        registered = self._namespaces.get(namespace)
        if registered is not None and name in registered.selectors:
            registered.set(name, selector)

    def find_matching(self, namespace: str, label_sets: Iterable[Mapping[str, str]]) -> tuple[str, ...]:
        """Return the sorted keys of the HPAs that select any of the label sets."""
        registered = self._namespaces.get(namespace)
        if registered is None:
            return ()
        names = {name for labels in label_sets for name in registered.matching(labels)}
        return tuple(f"{namespace}/{name}" for name in sorted(names))


def _index_labels(selector: Selector) -> tuple[tuple[str, str], ...]:
    """Return the labels allowed by the first `=` or `in` requirement. Every matching pod has one of these labels."""
    for requirement in selector.requirements:
        if requirement.operator in ("=", "in"):
            return tuple((requirement.key, value) for value in requirement.values)
    return ()
