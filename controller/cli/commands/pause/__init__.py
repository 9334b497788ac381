"""The `pause` command."""
