# Labels with the exported_ prefix, and a constant metric name.
rules:
- seriesQuery: phpfpm_active_processes{exported_namespace!="",exported_pod!=""}
  resources:
    overrides:
      exported_namespace: {resource: namespace}
      exported_pod: {resource: pod}
  name: {as: php-fpm.active}
  metricsQuery: max(avg_over_time(<<.Series>>{<<.LabelMatchers>>}[5m])) by (<<.GroupBy>>)
