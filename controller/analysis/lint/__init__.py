"""Check HPA manifests offline, like `kubectl create --dry-run=server`, and warn about common mistakes.

`load` parses files into trees with line numbers. `admission` decodes, converts, defaults and validates each HPA as
the API server does (upstream: pkg/apis/autoscaling). `rules` adds warnings. `lint` runs these steps and `render`
formats the results.
"""
