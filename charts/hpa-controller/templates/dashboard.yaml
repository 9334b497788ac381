{{- include "hpa-controller.setDefaults" . -}}
{{- if .Values.grafanaDashboard.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "hpa-controller.suffixedName" (list . "dashboard") | quote }}
  namespace: {{ .Values.grafanaDashboard.namespace | default .Release.Namespace | quote }}
  labels:
    {{- include "hpa-controller.labelsWith" (list . .Values.grafanaDashboard.labels) | nindent 4 }}
  {{- with .Values.grafanaDashboard.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  hpa-controller.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
