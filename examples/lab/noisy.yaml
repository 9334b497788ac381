# Two identical workloads under the same noisy load. Only `with-floor` has the predictive floor.
# Run: python -m lab -f examples/lab/noisy.yaml --speed 20
apiVersion: lab.hpa-controller.io/v1alpha1
kind: Lab
spec: {scrapeInterval: 15s, syncPeriod: 15s, downscaleStabilization: 5m}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: plain, namespace: shop}
spec:
  replicas: 8
  selector: {matchLabels: {app: plain}}
  template:
    metadata: {labels: {app: plain}, annotations: {lab.hpa-controller.io/ready-after: 45s}}
    spec:
      containers: [{name: app, image: shop/web:1.0, resources: {requests: {cpu: 200m}, limits: {cpu: 200m}}}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: plain, namespace: shop}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: plain}
  minReplicas: 2
  maxReplicas: 20
  metrics:
  - type: Resource
    resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}
---
apiVersion: lab.hpa-controller.io/v1alpha1
kind: Load
metadata: {name: plain, namespace: shop}
spec:
  target: {kind: Deployment, name: plain}
  service:
    requestsPerSecond:
      repeat: true
      points:
      - {at: 0s, value: 110}
      - {at: 90s, value: 50}
      - {at: 180s, value: 130}
      - {at: 270s, value: 45}
      - {at: 360s, value: 135}
      - {at: 420s, value: 35}
      - {at: 540s, value: 55}
      - {at: 660s, value: 30}
      - {at: 840s, value: 45}
      - {at: 900s, value: 110}
    cpuPerRequest: 10m
    idleCpu: 5m
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: with-floor, namespace: shop}
spec:
  replicas: 8
  selector: {matchLabels: {app: with-floor}}
  template:
    metadata: {labels: {app: with-floor}, annotations: {lab.hpa-controller.io/ready-after: 45s}}
    spec:
      containers: [{name: app, image: shop/web:1.0, resources: {requests: {cpu: 200m}, limits: {cpu: 200m}}}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: with-floor, namespace: shop, annotations: {hpa-controller.io/predictive: enforce}}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: with-floor}
  minReplicas: 2
  maxReplicas: 20
  metrics:
  - type: Resource
    resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}
---
apiVersion: lab.hpa-controller.io/v1alpha1
kind: Load
metadata: {name: with-floor, namespace: shop}
spec:
  target: {kind: Deployment, name: with-floor}
  service:
    requestsPerSecond:
      repeat: true
      points:
      - {at: 0s, value: 110}
      - {at: 90s, value: 50}
      - {at: 180s, value: 130}
      - {at: 270s, value: 45}
      - {at: 360s, value: 135}
      - {at: 420s, value: 35}
      - {at: 540s, value: 55}
      - {at: 660s, value: 30}
      - {at: 840s, value: 45}
      - {at: 900s, value: 110}
    cpuPerRequest: 10m
    idleCpu: 5m
