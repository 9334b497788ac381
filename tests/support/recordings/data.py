"""The upstream recordings in tests/data, and builders for small `hpa-recording/1` files."""

import json
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, Final

from tests.support.recordings.format import Recording
from tests.support.recordings.lines import find

RECORDINGS_DIR: Final = Path(__file__).parents[2] / "data" / "recordings"


@cache
def paths() -> tuple[Path, ...]:
    """List the recordings of all Kubernetes versions, oldest version first."""
    return tuple(find(sorted(RECORDINGS_DIR.parent.glob("recordings*"))))


def open_recordings(every: int = 1) -> Iterator[Recording]:
    """Open every n-th recording."""
    return map(Recording, paths()[::every])


HEADER: Final[dict[str, Any]] = {
    "format": "hpa-recording/1",
    "name": "made",
    "start": "2026-01-31T12:00:00Z",
    "hpa": {
        "metadata": {"namespace": "default", "name": "web"},
        "spec": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
            "maxReplicas": 10,
            "metrics": [
                {
                    "type": "External",
                    "external": {
                        "metric": {"name": "backlog"},
                        "target": {"type": "AverageValue", "averageValue": "1"},
                    },
                }
            ],
        },
    },
}


def tick(t: int = 15, wanted: int = 2, replicas: int = 1, **fields: object) -> dict[str, Any]:
    """Build a tick whose metric proposes `wanted` replicas."""
    return {
        "t": t,
        "scale": {"spec": replicas, "status": replicas, "selector": "app=web"},
        "metrics": {"external": {"backlog": {"t": t, "values": [str(wanted)]}}},
    } | fields


def encode_lines(*lines: object) -> bytes:
    """Encode values as JSON lines."""
    return b"".join(json.dumps(line).encode() + b"\n" for line in lines)
