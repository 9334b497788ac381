"""A small Prometheus for the lab.

`collector` scrapes the cluster into the `series` store, `promql` evaluates queries, and `server` is the HTTP API.
"""
