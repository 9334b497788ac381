# Namespaced and cluster-wide external metrics.
externalRules:
- seriesQuery: '{__name__="queue_depth",namespace!=""}'
  resources:
    overrides:
      namespace: {resource: namespace}
  name: {matches: ^queue_(.*)$, as: jobs_$1}
  metricsQuery: sum(<<.Series>>{<<.LabelMatchers>>}) by (jobs_queue)
- seriesQuery: '{__name__=~"^rabbitmq_.*"}'
  resources:
    namespaced: false
  metricsQuery: <<.Series>>{<<.LabelMatchers>>}
- seriesQuery: kafka_consumergroup_lag
  resources:
    namespaced: false
    template: <<.Resource>>
  name:
    as: "kafka_lag_of_billing"
  metricsQuery: sum(<<.Series>>{consumergroup="billing",<<.LabelMatchers>>}) by (topic)
- seriesQuery: sqs_messages_visible
  resources: {namespaced: false}
  metricsQuery: scalar(sum(<<.Series>>{<<.LabelMatchers>>}))
