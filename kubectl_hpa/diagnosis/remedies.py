"""Word a fix as a request if the user's permissions rule it out. The rules themselves do not know their reader."""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

import msgspec

from kubectl_hpa.diagnosis.codes import Code, Trait
from kubectl_hpa.text.shell import Command

DISABLE_BUILT_IN: Final = (
    "append -horizontal-pod-autoscaler-controller to the existing --controllers list of kube-controller-manager, "
    'as in the guide "Replace the built-in controller"'
)
CHOOSE_ONE_CONTROLLER: Final = (
    f"{DISABLE_BUILT_IN}; on a managed cluster, set the chart values shadow=true and metricsApi.enabled=true instead"
)
"""The fix if hpa-controller was installed to scale, and the built-in controller still runs."""

_CLUSTER_CODES: Final = frozenset(code.value for code in Code if Trait.NEEDS_ADMINISTRATOR in code.traits)
_CLUSTER_RESOURCES: Final = ("apiservice", "apiservices", "leases", "nodes", "resourcequota")
"""The resources in printed commands that the `edit` role cannot read or change."""


class Remedy(NamedTuple):
    """A fix in words, and its commands. The text never holds a command."""

    text: str = ""
    commands: tuple[Command, ...] = ()


class Permissions(msgspec.Struct, frozen=True):
    """The permissions that decide which fixes a user can apply.

    Attributes:
        is_administrator: Whether the user may change the cluster's own components.
        read_only: The namespaces in question whose HPAs the user may not change.
    """

    is_administrator: bool = True
    read_only: frozenset[str] = frozenset()

    def reword(
        self, remedy: str, code: str = "", subjects: Iterable[str] = (), commands: Sequence[Command] = ()
    ) -> str:
        """Return a remedy, worded as a request if the user lacks the permission to apply it.

        Args:
            remedy: The fix, or "".
            code: The code of its finding, or "".
            subjects: The subjects of that finding. Without an HPA's key, it concerns the namespaces in question.
            commands: The commands of the fix.
        """
        if not remedy or self.is_administrator:
            return remedy
        if code in _CLUSTER_CODES or any(map(_needs_administrator, commands)):
            return f"ask a cluster administrator: {remedy}"

        denied = self.read_only & (list_namespaces(subjects) or self.read_only)
        return f"ask someone who may edit namespace {min(denied)}: {remedy}" if denied else remedy


ALL_PERMISSIONS: Final = Permissions()


def list_namespaces(subjects: Iterable[str]) -> set[str]:
    """Return the namespaces of the HPA keys among the subjects of findings."""
    return {subject.partition("/")[0] for subject in subjects if "/" in subject}


def _needs_administrator(command: Command) -> bool:
    match command.arguments:
        case ["kubectl", _, resource, *_]:
            return resource.partition("/")[0] in _CLUSTER_RESOURCES
        case _:
            return False
