"""The `modes`, `promote`, `demote` and `freeze` commands."""
