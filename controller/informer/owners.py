"""Look up the owners of ReplicaSets, which connect a pod to its Deployment or custom workload."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from controller.api.codec.owners import OwnedObject, decode_owned_object
from controller.api.observed import Owner, Pod
from controller.informer.factory import InformerFactory
from controller.informer.informer import Informer
from controller.informer.store import Store
from controller.kube.list_watch import Collection, watch_name


class ReplicaSetOwners:
    """A cache of ReplicaSet ownership. Its informer starts with the first lookup, so it costs nothing until then."""

    def __init__(self, factory: InformerFactory) -> None:
        self._factory = factory
        self._informers: dict[str, tuple[Informer[Store[OwnedObject]], float]] = {}

    async def get(self, namespace: str, pods: Iterable[Pod], wait_s: float) -> dict[str, Owner | None]:
        """Return the controller of each pod's ReplicaSet by the ReplicaSet's uid, leaving out unknown ReplicaSets.

        Wait for the first list until at most `wait_s` after the informer started. A stale cache is
        still used, because ownership rarely changes.
        """
        names = {pod.owner.name for pod in pods if pod.owner is not None and pod.owner.kind == "ReplicaSet"}
        if not names:
            return {}
        informer, started_s = self._ensure_informer(namespace if self._factory.namespaces else "")
        if not informer.has_settled:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(started_s + wait_s):
                    await informer.reflector.freshness.wait_settled()
        return {
            found.uid: found.owner for name in sorted(names) if (found := informer.store.get(f"{namespace}/{name}"))
        }

    def _ensure_informer(self, scope: str) -> tuple[Informer[Store[OwnedObject]], float]:
        if scope not in self._informers:
            informer = self._factory.add(
                watch_name("replicaset owners", scope),
                Collection("replicasets", scope),
                decode_owned_object,
                Store[OwnedObject](lambda item: item.key),
                fallback="the owned-pods safeguard uses the selector for the pods of ReplicaSets",
            )
            self._informers[scope] = informer, asyncio.get_running_loop().time()
        return self._informers[scope]
