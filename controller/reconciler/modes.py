"""Whether HPAs are written at all, by namespace: said by operators in a ConfigMap, changed without a restart.

Where it is not known what operators want, nothing is written.
"""

import asyncio
from collections.abc import Mapping
from typing import Final, Literal, cast, get_args

import msgspec
import structlog

from controller.algorithm.record import BlockReason
from controller.api.codec.errors import DecodeError
from controller.api.codec.objects import (
    decode_config_map,
    decode_identity,
)
from controller.informer.store import StagedReplace
from controller.util.flags import is_namespace

Mode = Literal["write", "shadow", "freeze"]
MODES: Final[tuple[str, ...]] = get_args(Mode)

MODE_KEY: Final = "mode"
"""The ConfigMap's key for all namespaces; `mode.NAMESPACE` is that of one."""

MODES_ANNOTATION: Final = "hpa-controller.io/modes-configmap"
"""An annotation of the Lease: the ConfigMap of the modes that its holder obeys, beside the Lease; empty: none."""

WARNING_INTERVAL_S: Final = 60.0

_SHADOW: Final = BlockReason(
    "shadow",
    "only looked at, as the modes say: `hpa-controller promote NAMESPACE`, or --all, makes the controller write",
)
_THAW: Final = "`hpa-controller promote NAMESPACE` makes the controller write again"
_THAW_ALL: Final = "`hpa-controller promote --all` makes the controller write again"
_FROZEN: Final = BlockReason("frozen", f"frozen by an operator: {_THAW}")
_ALL_FROZEN: Final = BlockReason("frozen", f"frozen by an operator, as all namespaces are: {_THAW_ALL}")
_UNKNOWN: Final = BlockReason("frozen", "nothing is written until the ConfigMap of the modes has been read")
_UNREADABLE: Final = BlockReason(
    "frozen", "the ConfigMap of the modes names no mode, or no namespace: nothing is written"
)

_log = structlog.get_logger(__name__)


class Modes(msgspec.Struct, frozen=True):
    """What operators want. `problems` name entries that are no modes, by namespace (all: empty), which are frozen."""

    default: Mode = "write"
    by_namespace: Mapping[str, Mode] = {}
    problems: Mapping[str, str] = {}

    def mode_for(self, namespace: str) -> Mode:
        """The mode of a namespace: a freeze of everything stands above what is said of single ones."""
        return "freeze" if self.default == "freeze" else self.by_namespace.get(namespace, self.default)

    @property
    def frozen(self) -> tuple[str, ...]:
        """What is frozen, in words."""
        if self.default == "freeze":
            return ("all namespaces",)
        return tuple(sorted(name for name, mode in self.by_namespace.items() if mode == "freeze"))


def parse_modes(data: Mapping[str, str]) -> Modes:
    """The modes that a ConfigMap's data say; other keys than those of modes are passed over."""
    everywhere: Mode = "write"
    by_namespace: dict[str, Mode] = {}
    problems: dict[str, str] = {}
    for key, text in data.items():
        name, separator, namespace = key.partition(".")
        if name != MODE_KEY:
            continue
        word, named, problem = text.strip(), is_namespace(namespace), ""
        if separator and not named:
            problem = f"{namespace!r} is no name of a namespace" if namespace else "no namespace follows the dot"
        elif word not in MODES:
            problem = f"{text!r} is none of {', '.join(MODES)}"
        if problem:
            problems[namespace if named else ""] = f"{key}: {problem}"
        mode = "freeze" if problem else cast("Mode", word)
        if named:
            by_namespace[namespace] = mode
        else:
            everywhere = mode
    # Whatever else is said of all: for whom something was meant is not known.
    return Modes("freeze" if "" in problems else everywhere, by_namespace, problems)


def unreadable(why: str) -> Modes:
    """Where it is not known what operators want: everything is frozen."""
    return Modes("freeze", problems={"": why})


class ModeStore:
    """The modes in force: the Store of the watch of one ConfigMap, or fixed ones."""

    def __init__(self, modes: Modes | None) -> None:
        """`modes` None: not known until the ConfigMap has been read, which withholds everything."""
        self._modes = modes

    @property
    def modes(self) -> Modes | None:
        """None while they are not known."""
        return self._modes

    def block_reason(self, namespace: str) -> BlockReason | None:
        """Why nothing may be written in a namespace, or None."""
        if self._modes is None:
            return _UNKNOWN
        match self._modes.mode_for(namespace):
            case "write":
                return None
            case "shadow":
                return _SHADOW
            case "freeze":
                everywhere = self._modes.default == "freeze"
                if ("" if everywhere else namespace) in self._modes.problems:
                    return _UNREADABLE
                return _ALL_FROZEN if everywhere else _FROZEN

    # --- see cache.Store ---

    def begin_replace(self) -> StagedReplace[Modes]:
        """See cache.Store."""
        return _OrdersListed(self)

    def put(self, item: Modes) -> None:
        """See cache.Store."""
        self._set(item)

    def remove(self, key: str) -> None:  # noqa: ARG002 - the protocol's
        """See cache.Store. Without the ConfigMap everything is written."""
        self._set(Modes())

    def _set(self, modes: Modes) -> None:
        before, self._modes = self._modes, modes
        if before != modes:
            namespaces = dict(sorted(modes.by_namespace.items()))
            if before is None:
                _log.info("modes", everywhere=modes.default, namespaces=namespaces)
            else:
                _log.warning("the modes have changed", everywhere=modes.default, namespaces=namespaces)
            self._remind()

    # --- loud while it lasts ---

    async def warn_periodically(self) -> None:
        """Say every minute that something is frozen."""
        while True:
            await asyncio.sleep(WARNING_INTERVAL_S)
            self._remind()

    def lines(self) -> list[str]:
        """What people should know when they ask how the controller is."""
        if self._modes is None:
            return [f"[!]modes: {_UNKNOWN.message}"]
        shadowed = sorted(name for name, mode in self._modes.by_namespace.items() if mode == "shadow")
        scopes = ["all namespaces"] if self._modes.default == "shadow" else shadowed
        thaw = _THAW_ALL if self._modes.default == "freeze" else _THAW
        return [
            *(f"[!]modes: {problem}; what it is about is frozen" for problem in self._modes.problems.values()),
            *(f"[!]frozen: {scope}; {thaw}" for scope in self._modes.frozen),
            *(f"[i]shadow: {scope}" for scope in scopes),
        ]

    def _remind(self) -> None:
        if self._modes is None:
            return
        for problem in self._modes.problems.values():
            _log.error("a mode cannot be understood: what it is about is frozen", problem=problem)
        if self._modes.frozen:
            _log.warning("frozen: nothing is written until somebody promotes", namespaces=list(self._modes.frozen))


class _OrdersListed:
    """A Listing of one ConfigMap or none."""

    def __init__(self, orders: ModeStore) -> None:
        self._orders = orders
        self._modes = Modes()

    def put(self, item: Modes) -> None:
        self._modes = item

    def remove(self, key: str) -> None:  # noqa: ARG002 - the protocol's
        self._modes = Modes()

    def commit(self) -> None:
        self._orders.put(self._modes)


def decode_modes(body: bytes) -> tuple[Modes, str]:
    """The modes that a ConfigMap says; one that is malformed freezes everything.

    Raises:
        DecodeError: it does not even have a name.
    """
    try:
        config_map = decode_config_map(body)
    except DecodeError as error:
        identity = decode_identity(body)
        return unreadable(str(error)), identity.resource_version
    return parse_modes(config_map.data or {}), config_map.metadata.resource_version
