# A histogram quantile.
rules:
- seriesQuery: '{__name__=~"^http_request_duration_seconds_bucket$",namespace!=""}'
  resources:
    overrides:
      namespace: {resource: namespace}
      pod: {resource: pod}
      service: {resource: service}
  name:
    matches: "^(.*)_seconds_bucket$"
    as: "${1}_p90"
  metricsQuery: histogram_quantile(0.9, sum(rate(<<.Series>>{<<.LabelMatchers>>}[5m])) by (le, <<.GroupBy>>))
