name: Feature request
description: Describe a scaling problem that hpa-controller does not solve
body:
  - type: textarea
    id: problem
    attributes:
      label: What do you want to do?
      description: Describe the workload, its metrics, and your current workaround.
    validations:
      required: true
  - type: textarea
    id: output
    attributes:
      label: Current behavior
      description: >-
        If an HPA shows the problem, the output of `kubectl hpa doctor --namespace NAMESPACE` and
        `kubectl hpa explain NAMESPACE/NAME -o json`. Remove anything confidential.
      render: text
