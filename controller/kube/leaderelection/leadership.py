"""The interface through which writers check leadership."""

from typing import Protocol


class Leadership(Protocol):
    """This replica's permission to write."""

    @property
    def term(self) -> int:
        """The number of times this process has become leader."""
        ...

    def check(self) -> None:
        """Raise NotLeading unless a write may be sent now."""
        ...
