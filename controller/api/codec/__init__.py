"""Convert between Kubernetes JSON and the types of `controller.api`, like apimachinery's serializers.

Unless stated otherwise, decoders raise only `DecodeError`, which names the malformed field.
"""
