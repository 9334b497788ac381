"""A small Prometheus for the lab.

`series` scrapes the cluster into a store, `promql` evaluates queries, and `server` is the HTTP API.
"""
