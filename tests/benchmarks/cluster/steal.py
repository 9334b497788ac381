"""Measure the CPU time that the host withholds from this machine, which `top` shows as `st`."""

from collections.abc import Mapping
from pathlib import Path

DISTURBED_ABOVE = 0.1


class StealMeter:
    """The share of CPU time that was stolen since the meter was created."""

    def __init__(self, stat: Path = Path("/proc/stat")) -> None:
        self._stat = stat
        self._start = self._read_ticks()

    def read(self) -> float:
        """Return the share, from 0 to 1."""
        ticks = [now - start for now, start in zip(self._read_ticks(), self._start, strict=True)]
        return ticks[-1] / max(1, sum(ticks))

    def _read_ticks(self) -> list[int]:
        """Return the counters from user to steal. The guest times that follow are already part of the user times."""
        return [int(field) for field in self._stat.read_text().split()[1:9]]


def describe_steal(shares: Mapping[str, float]) -> str:
    """Return a paragraph with the steal time of each case. One disturbed case spoils the whole comparison."""
    listed = "; ".join(f"{share:.1%} ({name})" for name, share in shares.items())
    is_disturbed = max(shares.values()) > DISTURBED_ABOVE
    verdict = f" **This run is disturbed:** the limit is {DISTURBED_ABOVE:.0%}." if is_disturbed else ""
    return f"\nSteal time: {listed}.{verdict}\n"
