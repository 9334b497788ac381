"""Run the conformance tests with the same event loop and ordering as the end-to-end tests."""

from tests.support.cluster.pytest_hooks import pytest_collection_modifyitems, session_loop

__all__ = ["pytest_collection_modifyitems", "session_loop"]
