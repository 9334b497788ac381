"""Simulated workload controllers, scheduler and kubelet.

They are synchronous: each `step()` processes pending changes and expired timers against the `Cluster`.
"""
