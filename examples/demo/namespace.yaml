apiVersion: v1
kind: Namespace
metadata:
  name: hpa-demo
  labels:
    # `make demo-delete` deletes the namespace hpa-demo only if it has this label.
    hpa-controller.io/demo: "true"
    pod-security.kubernetes.io/enforce: restricted
