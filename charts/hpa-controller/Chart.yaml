apiVersion: v2
name: hpa-controller
description: The Kubernetes Horizontal Pod Autoscaler controller as a program of its own
type: application
version: 0.1.0
# The version of the program, which is also the tag of its image: controller/util/version.py.
appVersion: "0.1.0"
kubeVersion: ">=1.29.0-0"
keywords: [hpa, autoscaling, horizontal-pod-autoscaler]
annotations:
  artifacthub.io/license: Apache-2.0
