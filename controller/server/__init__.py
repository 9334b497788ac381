"""HTTP endpoints for metrics, health probes and introspection, and the sync observers that supply their data.

Metrics and probes correspond to controller-runtime's `metrics/server` and `healthz`. Introspection (`/explain`, `/top`,
`/shadow`, `/record`) has no upstream counterpart. Nothing in this package affects a scaling decision.
"""
