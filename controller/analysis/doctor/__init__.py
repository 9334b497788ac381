"""Checks for `doctor`, which finds misconfigured and failing HPAs in a cluster snapshot. No upstream counterpart."""
