# Typical Helm output, with quoted keys and multi-line queries.
"rules":
- "seriesQuery": |
    {__name__=~"^container_.*",container!="POD",namespace!="",pod!=""}
  "resources":
    "overrides":
      "namespace": {"resource": "namespace"}
      "pod": {"resource": "pods"}
  "name":
    "matches": "^container_(.*)_bytes$"
    "as": "container_${1}"
  "metricsQuery": |
    sum by (<<.GroupBy>>) (
      <<.Series>>{<<.LabelMatchers>>,container!="POD",container!=""}
    )
"resourceRules":
  "cpu":
    "containerLabel": "container"
    "containerQuery": |
      sum by (<<.GroupBy>>) (
        irate (
            container_cpu_usage_seconds_total{<<.LabelMatchers>>,container!="",pod!=""}[4m]
        )
      )
    "nodeQuery": |
      sum by (<<.GroupBy>>) (irate(node_cpu_usage_seconds_total{<<.LabelMatchers>>}[4m]))
    "resources":
      "overrides":
        "namespace": {"resource": "namespace"}
        "node": {"resource": "node"}
        "pod": {"resource": "pod"}
  "memory":
    "containerLabel": "container"
    "containerQuery": |
      sum by (<<.GroupBy>>) (
        container_memory_working_set_bytes{<<.LabelMatchers>>,container!="",pod!=""}
      )
    "nodeQuery": |
      sum by (<<.GroupBy>>) (node_memory_working_set_bytes{<<.LabelMatchers>>})
    "resources":
      "overrides":
        "namespace": {"resource": "namespace"}
        "node": {"resource": "node"}
        "pod": {"resource": "pod"}
  "window": "5m"
