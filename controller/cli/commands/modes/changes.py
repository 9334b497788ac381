"""The effect of each command on the data of the modes ConfigMap."""

from collections.abc import Mapping, Sequence
from typing import Final

from controller.reconciler.modes import MODE_KEY

_PREVIOUS: Final = "previous."
"""The prefix of the keys that hold the modes from before a freeze. The controller ignores them."""


def apply_command(command: str, before: Mapping[str, str], namespaces: Sequence[str]) -> dict[str, str]:
    """Return the data after a command. No `namespaces` means `--all`.

    `promote --all` and `demote --all` remove the modes of individual namespaces. A freeze keeps them.
    """
    data = dict(before)
    if command in ("promote", "demote") and not namespaces:
        data = {key: value for key, value in data.items() if not key.removeprefix(_PREVIOUS).startswith(f"{MODE_KEY}.")}
    for key in [f"{MODE_KEY}.{namespace}" for namespace in namespaces] or [MODE_KEY]:
        is_frozen = data.get(key, "").strip() == "freeze"
        match command:
            case "freeze" if not is_frozen:
                data[_PREVIOUS + key], data[key] = data.get(key, ""), "freeze"
            case "unfreeze" if is_frozen:
                del data[key]
                if previous := data.pop(_PREVIOUS + key, ""):
                    data[key] = previous
            case "promote" | "demote":
                data[key] = "write" if command == "promote" else "shadow"
                data.pop(_PREVIOUS + key, None)
            case _:
                pass
    return data
