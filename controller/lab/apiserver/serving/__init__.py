"""The HTTP layer: routing, content negotiation and handlers, like k8s.io/apiserver's endpoints package."""
