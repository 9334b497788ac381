name: Bug report
description: Report a wrong decision, wrong output or a crash
body:
  - type: markdown
    attributes:
      value: |
        Report vulnerabilities privately, as SECURITY.md describes.
        The output below contains names, labels and queries from your cluster. Remove anything confidential.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the steps to reproduce it.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of `kubectl hpa version` and `kubectl version`, and your Kubernetes distribution.
      render: text
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Diagnosis
      description: The output of `kubectl hpa doctor --namespace NAMESPACE`.
      render: text
  - type: textarea
    id: explain
    attributes:
      label: Decision
      description: If the problem concerns an HPA, the output of `kubectl hpa explain NAMESPACE/NAME -o json`.
      render: json
  - type: textarea
    id: configuration
    attributes:
      label: Configuration and logs
      description: If you installed the chart, the output of `helm get values` and the relevant log lines, without credentials.
      render: text
