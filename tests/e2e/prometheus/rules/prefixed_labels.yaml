# Prefixed labels, mapped by a template with the API group and by overrides.
rules:
- seriesQuery: '{__name__="shop_orders_open",kube_namespace!=""}'
  resources: {template: "kube_<<if .Group>><<.Group>>_<<end>><<.Resource>>"}
  metricsQuery: max(<<.Series>>{<<.LabelMatchers>>}) by (<<.GroupBy>>)
- seriesQuery: '{__name__=~"^app_http_.*",kubernetes_namespace!=""}'
  resources:
    overrides:
      kubernetes_namespace: {resource: namespace}
      kubernetes_pod_name: {resource: pod}
  name: {matches: "^app_(.*)_total$"}
  metricsQuery: (sum(rate(<<.Series>>{<<.LabelMatchers>>}[3m])) by (<<.GroupBy>>))
