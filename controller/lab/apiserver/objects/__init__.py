"""Types shared by all kinds: resources, selectors, scales and errors, like k8s.io/apimachinery."""
