"""Kubernetes types and their JSON encoding, corresponding to k8s.io/api and k8s.io/apimachinery.

Types hold only the fields that the controller uses. Nothing here performs I/O or reads a clock.
"""
