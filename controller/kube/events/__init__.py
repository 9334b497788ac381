"""Recording of Kubernetes Events, like client-go's `tools/record`."""
