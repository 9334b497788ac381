# The ratio of two rates.
rules:
- seriesQuery: 'http_requests_total{namespace!="",code="500"}'
  resources: {overrides: {namespace: {resource: namespace}, pod: {resource: pod}, service: {resource: service}}}
  name: {matches: "^http_requests_total$", as: error_ratio}
  metricsQuery: |
    sum(rate(<<.Series>>{<<.LabelMatchers>>,code=~"5.."}[2m])) by (<<.GroupBy>>)
      / sum(rate(<<.Series>>{<<.LabelMatchers>>}[2m])) by (<<.GroupBy>>)
