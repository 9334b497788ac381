"""The `lab` command: runs `lab` and the controller together, and displays their activity."""
