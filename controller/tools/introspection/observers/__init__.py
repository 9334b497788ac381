"""Callbacks that receive every `SyncRecord` and keep the data for endpoints and metrics."""
