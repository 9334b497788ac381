"""A simulated Kubernetes cluster in one process, for `hpa-controller lab` and for tests, like envtest with KWOK.

`lab.Lab` builds a cluster from a `scenario` and runs it:

- `apiserver` serves the Kubernetes and metrics APIs over HTTP; `cluster.Cluster` is its in-process client.
- `controllers` simulates the workload controllers, the scheduler and the kubelet.
- `load` generates traffic and publishes the resulting metrics, which `prometheus` also serves.
- `clock` derives all time from the event loop, which can run faster than real time.

The lab is a test double. The contract tests compare it with kube-apiserver.
"""
