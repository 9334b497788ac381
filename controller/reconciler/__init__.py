"""The control loop that syncs HPAs. The counterpart of upstream's `pkg/controller/podautoscaler/horizontal.go`.

Start at `controller`, which has the workers, `reconcile_key` and `reconcile_autoscaler`. `handlers` fills its queue.
A sync reads through `fetch` and writes through `writer`, subject to the checks in `preconditions`.
"""
