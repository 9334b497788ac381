"""Builds, starts and stops the controller process. The counterpart of controller-runtime's `manager` package."""
