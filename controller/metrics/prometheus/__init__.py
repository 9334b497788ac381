"""Read metrics directly from Prometheus, using the rules format of prometheus-adapter.

`rules` parses the configuration and `catalog` discovers the available metrics. For each query, `client` builds
PromQL with `matchers` and `templates` and sends it through `server`. `annotated` runs PromQL from HPA annotations
instead.
"""
