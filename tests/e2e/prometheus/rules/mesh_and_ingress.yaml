# Object metrics from a service mesh and an ingress controller.
rules:
- seriesQuery: istio_requests_total{reporter="destination"}
  resources:
    overrides:
      destination_workload_namespace: {resource: namespace}
      destination_workload: {group: apps, resource: deployment}
  name: {as: requests_from_mesh}
  metricsQuery: sum(rate(<<.Series>>{<<.LabelMatchers>>,reporter="destination"}[2m])) by (<<.GroupBy>>)
- seriesQuery: '{__name__=~"^nginx_ingress_controller_requests$",exported_namespace!=""}'
  seriesFilters: []
  resources:
    template: <<.Resource>>
    overrides:
      exported_namespace: {resource: namespace}
      ingress: {group: networking.k8s.io, resource: ingress}
  name:
    matches: ""
    as: "requests_per_minute"
  metricsQuery: 60 * round(sum(rate(<<.Series>>{<<.LabelMatchers>>}[2m])) by (<<.GroupBy>>), 0.001)
