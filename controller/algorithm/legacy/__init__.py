"""The algorithm of Kubernetes 1.5. `decide` and `conclude` delegate to it for `--algorithm=legacy`."""
