{{- include "hpa-controller.setDefaults" . -}}
{{- if .Values.flowSchema.create }}
{{- $subject := dict "kind" "ServiceAccount" "serviceAccount" (dict "name" (include "hpa-controller.serviceAccountName" .) "namespace" .Release.Namespace) }}
# Same priority as the built-in kube-controller-manager FlowSchema, which matches only that user.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: {{ include "hpa-controller.clusterName" . | quote }}
  labels:
    {{- include "hpa-controller.labels" . | nindent 4 }}
spec:
  priorityLevelConfiguration:
    name: workload-high
  matchingPrecedence: 800
  distinguisherMethod:
    type: ByNamespace
  rules:
    - subjects:
        - {{ toYaml $subject | nindent 10 | trim }}
      resourceRules:
        - apiGroups: ["*"]
          resources: ["*"]
          verbs: ["*"]
          clusterScope: true
          namespaces: ["*"]
      nonResourceRules:
        - verbs: ["*"]
          nonResourceURLs: ["*"]
{{- if and .Values.leaderElect (not .Values.shadow) }}
---
# Same priority as the built-in system-leader-election FlowSchema, so that Lease renewals do not queue behind other requests.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: {{ printf "%s-lease" (include "hpa-controller.clusterName" . | trunc 57 | trimSuffix "-") }}
  labels:
    {{- include "hpa-controller.labels" . | nindent 4 }}
spec:
  priorityLevelConfiguration:
    name: leader-election
  matchingPrecedence: 150
  distinguisherMethod:
    type: ByUser
  rules:
    - subjects:
        - {{ toYaml $subject | nindent 10 | trim }}
      resourceRules:
        - apiGroups: [coordination.k8s.io]
          resources: [leases]
          verbs: [get, create, update]
          namespaces: [{{ include "hpa-controller.leaseNamespace" . | quote }}]
{{- end }}
{{- end }}
