"""Derive an HPA's metric from the series in Prometheus, and check written queries in the same way.

The inference is pure. `ownership` finds whose series these are, `samples` their type, `combination` how they add up,
and `scraping` which series show that they are complete. They return a plan with its doubts, and the caller
decides which doubts matter. `rendering` turns the plan into PromQL, and `definition` decides where the query lives.
`resolver` reads the evidence, `trial` runs the result through the controller's own code, and `create` builds the HPA.
"""
