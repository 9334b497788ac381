{{- include "hpa-controller.setDefaults" . -}}
{{- $budget := .Values.podDisruptionBudget }}
{{- /* A budget cannot protect a single replica without blocking node drains. */}}
{{- if and $budget.enabled (gt (int .Values.replicaCount) 1) }}
{{- range $shard := include "hpa-controller.shards" . | fromYamlArray }}
{{- with $ }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $shard.name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "hpa-controller.labels" . | nindent 4 }}
spec:
  {{- if not (kindIs "invalid" $budget.minAvailable) }}
  minAvailable: {{ $budget.minAvailable }}
  {{- else if not (kindIs "invalid" $budget.maxUnavailable) }}
  maxUnavailable: {{ $budget.maxUnavailable }}
  {{- else }}
  maxUnavailable: 1
  {{- end }}
  # Unready pods must not block node drains.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- toYaml $shard.selector | nindent 6 }}
{{- end }}
{{- end }}
{{- end }}
