"""The controller's own logs and Prometheus metrics.

Upstream counterparts: klog and `pkg/controller/podautoscaler/monitor`.
"""
