"""Values of the `action` and `error` labels on upstream's reconciliation metrics."""

from typing import Literal

Action = Literal["scale_up", "scale_down", "none"]
Cause = Literal["spec", "internal", "none"]
