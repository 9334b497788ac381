"""Read metrics directly from Prometheus.

A metric is defined in one of three ways, in this order of precedence:

1. `configured`: the administrator's PromQL for one namespace.
2. `annotated`: PromQL in an HPA's annotation, which `promql` bounds and restricts to the HPA's namespace.
3. `client`: a prometheus-adapter rule. `rules` parses it, `catalog` finds it, and `matchers` and `templates` render it.

`runner` caches the queries and sends them through `server`, where `scope` checks their namespace once more.
"""
