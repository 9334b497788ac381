"""Helpers that are independent of HPAs: time, durations, files, flags and asyncio. Upstream's are in `k8s.io/utils`."""
