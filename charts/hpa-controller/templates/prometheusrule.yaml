{{- include "hpa-controller.setDefaults" . -}}
{{- if .Values.prometheus.prometheusRules.enabled }}
{{- $options := .Values.prometheus.prometheusRules }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "hpa-controller.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "hpa-controller.labelsWith" (list . $options.additionalLabels) | nindent 4 }}
spec:
  groups:
    - name: {{ include "hpa-controller.fullname" . | quote }}
      rules:
        {{- range include "hpa-controller.alerts" . | fromYamlArray }}
        {{- if not (has .alert $options.disabled) }}
        {{- $labels := merge (dict) .labels $options.alertLabels }}
        {{- $annotations := .annotations }}
        {{- if $options.runbookUrlPrefix }}
        {{- $annotations = merge (dict "runbook_url" (printf "%sREADME.md#%s" $options.runbookUrlPrefix (lower .alert))) $annotations }}
        {{- else }}
        {{- $annotations = merge (dict "runbook" (printf "docs/runbooks/README.md#%s" (lower .alert))) $annotations }}
        {{- end }}
        - {{ merge (dict "labels" $labels "annotations" $annotations) . | toYaml | nindent 10 | trim }}
        {{- end }}
        {{- end }}
        {{- with $options.additionalRules }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
