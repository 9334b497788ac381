{{- include "hpa-controller.setDefaults" . -}}
{{- if and .Values.rules (not (.Values.rules).existing) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "hpa-controller.rulesConfigMap" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "hpa-controller.labels" . | nindent 4 }}
data:
  rules.yaml: |
    # Helm value: rules
    {{- toYaml .Values.rules | nindent 4 }}
{{- end }}
{{- with .Values.prometheus.queries }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "hpa-controller.suffixedName" (list $ "queries") | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "hpa-controller.labels" $ | nindent 4 }}
data:
  {{- /* A query can contain a tenant's label values, so it must never pass through tpl. */}}
  queries.json: {{ toJson . | quote }}
{{- end }}
