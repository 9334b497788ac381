"""The `lab` command: runs `controller.lab` and the controller together, and displays their activity."""
