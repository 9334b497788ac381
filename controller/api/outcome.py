"""TODO."""

from typing import Literal

Action = Literal["scale_up", "scale_down", "none"]
Cause = Literal["spec", "internal", "none"]
