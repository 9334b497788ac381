"""CPU and memory usage of pods from metrics.k8s.io, like upstream's `resourceMetricsClient`."""
