# Templates that use LabelValuesByName and GroupBySlice.
rules:
- seriesQuery: kube_deployment_status_replicas{namespace!=""}
  resources:
    overrides:
      namespace: {resource: namespace}
      deployment: {group: apps, resource: deployments}
  name: {as: replicas_by_name}
  metricsQuery: >-
    sum by (<<range $i, $label := .GroupBySlice>><<if $i>>,<<end>><<$label>><<end>>)
    (<<.Series>>{<<with index .LabelValuesByName "deployment">>deployment="<<.>>",<<end>>namespace='<<index .LabelValuesByName "namespace">>'})
- seriesQuery: http_inflight_requests
  seriesFilters: [{is: "^http_.*"}, {isNot: "_total$"}]
  resources:
    overrides:
      namespace: {resource: namespace}
      pod: {resource: pod}
  name: {matches: '^http_(?P<what>\w+)_requests$', as: "$what"}
  metricsQuery: 'avg by (<<index .GroupBySlice 0>>) (<<.Series>>{<<- " " ->><<.LabelMatchers>><</* no more */>>})'
