"""`/sources`: how this installation reads Prometheus, for the commands that write a query into an HPA."""

from typing import Final

import msgspec

from controller.metrics.options import DEFAULT_POLICY, Family, QueryPolicy
from controller.metrics.prometheus.configured import ConfiguredQueries

SOURCES_PATH: Final = "/sources"


class Sources(msgspec.Struct, frozen=True, rename="camel"):
    """The settings that decide whether an annotated query works, and which series it can read.

    Attributes:
        namespace: The installation's namespace.
        rules: The content of the rules file at startup, or "".
        rules_file: The name of that file, for messages.
        tenant_headers: The header that selects the tenant of Mimir or Cortex. Other headers may be credentials.
        queries: The configured queries at startup, by namespace and metric name.
        default_rules: Whether the default rules apply while no other server is registered for custom metrics.
        metrics_api_service: The `namespace/name` of the Service of the served metrics APIs, or "".
    """

    prometheus_url: str = ""
    query_annotations: bool = False
    query_policy: QueryPolicy = DEFAULT_POLICY
    served_families: tuple[Family, ...] = ()
    serves_annotations: bool = False
    is_shadow: bool = False
    namespace: str = ""
    rules: str = ""
    tenant_headers: tuple[tuple[str, str], ...] = ()
    nan_as_zero: bool = False
    queries: ConfiguredQueries = {}
    rules_file: str = "rules.yaml"
    default_rules: bool = False
    metrics_api_service: str = ""
