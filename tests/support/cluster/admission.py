"""The admission settings of managed clusters."""

import json
from pathlib import Path


def limit_system_priority_classes(directory: Path) -> str:
    """Write GKE's admission configuration to a directory, and return the kube-apiserver flag that selects it.

    Pods of the system priority classes are then admitted only in a namespace with a matching ResourceQuota. See
    "Limit Priority Class consumption by default" in the Kubernetes documentation.
    """
    classes = ["system-node-critical", "system-cluster-critical"]
    scope = {"scopeName": "PriorityClass", "operator": "In", "values": classes}
    quota = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "ResourceQuotaConfiguration",
        "limitedResources": [{"resource": "pods", "matchScopes": [scope]}],
    }
    admission = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "AdmissionConfiguration",
        "plugins": [{"name": "ResourceQuota", "configuration": quota}],
    }

    path = directory / "admission.json"
    path.write_text(json.dumps(admission))
    return f"--admission-control-config-file={path}"
