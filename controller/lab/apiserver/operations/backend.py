"""The state that all API operations share."""

from __future__ import annotations

import random
import uuid
from typing import TYPE_CHECKING

from controller.api.gates import resolve_gates
from controller.api.spec import Gates
from controller.lab.apiserver.kinds import builtin
from controller.lab.apiserver.objects.resources import Registry
from controller.lab.apiserver.storage.store import Store

if TYPE_CHECKING:
    from controller.lab.clock import LabClock

_SUFFIX_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"
_SUFFIX_LENGTH = 5
_GENERATED_MAX = 63


class Backend:
    """The API server's store, registry, clock and feature gates. See `Cluster` for the arguments."""

    def __init__(
        self,
        clock: LabClock,
        *,
        seed: int = 1,
        history_limit: int = 10_000,
        first_revision: int = 1,
        gates: Gates | None = None,
    ) -> None:
        self.clock = clock
        self.gates = gates or resolve_gates()
        self.store = Store(clock.monotonic_s, first_revision, history_limit)
        self.registry = Registry()
        self._rng = random.Random(seed)  # noqa: S311  # seeded for reproducibility
        for endpoint in builtin.build_endpoints():
            self.registry.add(endpoint)

    @property
    def git_version(self) -> str:
        """The Kubernetes version that the server reports, such as `v1.37.0`."""
        return f"v{self.gates.version}.0"

    def new_uid(self) -> str:
        """Generate a UID from the seeded random source."""
        return str(uuid.UUID(int=self._rng.getrandbits(128), version=4))

    def generate_name(self, prefix: str) -> str:
        """Append five random characters to a `generateName` prefix."""
        base = prefix[: _GENERATED_MAX - _SUFFIX_LENGTH]
        return base + "".join(self._rng.choice(_SUFFIX_ALPHABET) for _ in range(_SUFFIX_LENGTH))
