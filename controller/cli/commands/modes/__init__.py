"""The `modes`, `promote`, `demote`, `freeze` and `unfreeze` commands."""
