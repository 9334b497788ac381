"""Turn metric readings into a proposed replica count, like upstream's `ReplicaCalculator`.

`metrics` is the entry point. `pods` groups pods and sums their requests, and `arithmetic` holds the formulas.
"""
