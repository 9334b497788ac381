"""Lint rules: warnings about manifests that the API server accepts but that probably do not work as intended."""
