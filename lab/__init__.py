"""A simulated Kubernetes cluster in one process, for `make run` and for tests, like envtest with KWOK.

`lab.Lab` builds a cluster from a `scenario` and runs it:

- `apiserver` serves the Kubernetes and metrics APIs over HTTP; `cluster.Cluster` is its in-process client.
- `controllers` simulates the workload controllers, the scheduler and the kubelet.
- `traffic` applies each `load` to pods and publishes the resulting `metrics`, which `prometheus` also serves.
- `faults` makes the API server fail periodically.
- `clock` derives all time from the event loop, which can run faster than real time.

The lab is a test double. The contract tests compare it with kube-apiserver.
"""
