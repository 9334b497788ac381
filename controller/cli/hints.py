"""Adapt suggested commands to the cluster that the user selected.

Without the user's flags, a pasted `kubectl patch` would change the cluster of the current context, which may be another
one. A command stays a `Command` until it is printed, and gets the flags of `use_flags` then.
"""

import argparse
from contextlib import AbstractContextManager
from typing import Any

from controller.tools.shell import use_connection
from controller.util.version import PROGRAM


def use_flags(args: argparse.Namespace) -> AbstractContextManager[None]:
    """Add the user's connection flags to the commands that are quoted in the block."""
    given = vars(args)
    cluster = [("kubeconfig", given.get("kubeconfig")), ("context", given.get("context")), ("as", given.get("as_user"))]
    cluster += (("as-group", group) for group in given.get("as_group", ()))

    # A cluster can have several installations, and the Lease selects one of them.
    installation = [("lease-namespace", given.get("lease_namespace"))]
    if given.get("lease_name") != PROGRAM:
        installation.append(("lease-name", given.get("lease_name")))
    return use_connection(_drop_unset(cluster), _drop_unset(installation))


def _drop_unset(flags: list[tuple[str, Any]]) -> list[tuple[str, str]]:
    return [(name, str(value)) for name, value in flags if value]
