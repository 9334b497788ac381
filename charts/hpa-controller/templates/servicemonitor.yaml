{{- include "hpa-controller.setDefaults" . -}}
{{- $monitor := .Values.prometheus.serviceMonitor }}
{{- if $monitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "hpa-controller.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "hpa-controller.labelsWith" (list . $monitor.additionalLabels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "hpa-controller.selectorLabels" . | nindent 6 }}
  endpoints:
    - port: metrics
      path: /metrics
      # Keep the HPA's namespace label instead of replacing it with the pod's namespace.
      honorLabels: true
      {{- range $key, $value := pick $monitor "interval" "scrapeTimeout" "relabelings" "metricRelabelings" }}
      {{- if $value }}
      {{- dict $key $value | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- if .Values.metrics.secure }}
      scheme: https
      {{- with $monitor.authorization }}
      authorization:
        {{- toYaml . | nindent 8 }}
      {{- else }}
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      {{- end }}
      tlsConfig:
        ca:
          secret:
            name: {{ .Values.metrics.tlsSecretName | quote }}
            key: ca.crt
        serverName: {{ printf "%s.%s.svc" (include "hpa-controller.fullname" .) .Release.Namespace }}
      {{- end }}
{{- end }}
