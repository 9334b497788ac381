"""TODO."""

from typing import Protocol


class Leadership(Protocol):
    """Whether this instance may write."""

    @property
    def term(self) -> int:
        """Counts up each time leadership is gained; 0 before the first time."""
        ...

    def check(self) -> None:
        """Return if a write may be sent now.

        Raises:
            NotLeading: it may not.
        """
        ...


class Tenured(Leadership, Protocol):
    """Leadership that is counted across all instances."""

    @property
    def tenure(self) -> int | None:
        """Which holder of the Lease we are, as one number: one more than that of the holder before us.

        A Lease that is made anew is counted from elsewhere. None while it is not ours, or without an election.
        """
        ...
