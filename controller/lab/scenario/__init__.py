"""Scenario files: Kubernetes manifests plus the lab's `Lab`, `Load` and `Timeline` kinds, and scheduled faults."""
