"""The rules that find out why an HPA scales badly. They are pure and have no upstream counterpart.

`lint`, `doctor`, `explain`, the dashboard and the preflight checks each describe what they know in a `Snapshot` or in
the `Evidence` about one HPA. `rules` runs every rule whose inputs are available. The rules are grouped by their
subject in `spec`, `workload`, `pods`, `writes`, `cluster`, `metrics_apis`, `prometheus`, `syncs`, `capacity`,
`keda` and `symptoms`.
"""
