# External and custom rules that map labels with a template.
rules:
- seriesQuery: '{__name__=~"^queue_.*",service!=""}'
  resources: {template: "<<.Resource>>"}
  metricsQuery: sum(<<.Series>>{<<.LabelMatchers>>}) by (<<.GroupBy>>)
externalRules:
- seriesQuery: '{__name__=~"^(queue_depth|http_requests_total)$",namespace!=""}'
  resources: {template: <<.Resource>>}
  name: {matches: "^(.*?)(_total)?$", as: "$1"}
  metricsQuery: 'sum(<<.Series>>{<<.LabelMatchers>>})'
