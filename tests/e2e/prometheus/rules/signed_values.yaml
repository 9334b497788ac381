# Negative values and fractions of a milli-unit.
rules:
- seriesQuery: temperature_difference{namespace!="",pod!=""}
  resources: {overrides: {namespace: {resource: namespaces}, pod: {resource: pods}}}
  metricsQuery: max(<<.Series>>{<<.LabelMatchers>>}) by (<<.GroupBy>>)
- seriesQuery: worker_busy_seconds_total{namespace!=""}
  resources: {template: "<<.Resource>>"}
  name: {matches: "^worker_(.*)_seconds_total$", as: "${0}_rate"}
  metricsQuery: sum(irate(<<.Series>>{<<.LabelMatchers>>}[1m])) by (<<.GroupBy>>) / 3
