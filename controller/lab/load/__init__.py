"""Simulated load and the metrics that it produces.

`curves` define demand over time, and `models` and `equivalent` turn demand into pod usage. `traffic` runs them, and
`metering` publishes the usage, in place of metrics-server.
"""
