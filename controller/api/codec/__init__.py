"""Kubernetes JSON turned into the values of `controller.algorithm` and back: the only place that knows camelCase.

Everything here is pure. Bad input raises `DecodeError` with the path of the field; nothing else is raised.
"""
