"""One module or package per command. `controller.cli.main` describes the interface."""
