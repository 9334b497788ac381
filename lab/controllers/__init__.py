"""Simulated workload controllers and kubelet.

They are synchronous: each `step()` processes the changed objects and the expired timers against the `Cluster`.
"""
