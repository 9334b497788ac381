"""Collect the state of a cluster for `doctor`, and check the Prometheus queries of its HPAs."""
