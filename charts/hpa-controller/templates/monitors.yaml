{{- include "hpa-controller.setDefaults" . -}}
{{/* The scrape endpoint shared by the ServiceMonitor and the PodMonitor. Takes (list $ monitorValues). */}}
{{- define "hpa-controller.endpoint" -}}
{{- $root := index . 0 -}}
{{- $monitor := index . 1 -}}
port: metrics
path: /metrics
# Keep the HPA's namespace label instead of replacing it with the pod's namespace.
honorLabels: true
{{- with $monitor.interval }}
interval: {{ . }}
{{- end }}
{{- with $monitor.scrapeTimeout }}
scrapeTimeout: {{ . }}
{{- end }}
{{- with $monitor.relabelings }}
relabelings:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- if or $root.Values.prometheus.kubeControllerManagerJob $monitor.metricRelabelings }}
metricRelabelings:
  {{- if $root.Values.prometheus.kubeControllerManagerJob }}
  # `up` keeps its job label. Otherwise it would hide an outage of kube-controller-manager.
  - sourceLabels: [__name__]
    regex: (horizontal_pod_autoscaler_controller|workqueue)_.+
    targetLabel: job
    replacement: kube-controller-manager
    action: replace
  {{- end }}
  {{- with $monitor.metricRelabelings }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end -}}
{{- if .Values.prometheus.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "hpa-controller.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "hpa-controller.labelsWith" (list . .Values.prometheus.serviceMonitor.additionalLabels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "hpa-controller.selectorLabels" . | nindent 6 }}
  endpoints:
    - {{ include "hpa-controller.endpoint" (list . .Values.prometheus.serviceMonitor) | nindent 6 | trim }}
      {{- if .Values.metrics.secure }}
      scheme: https
      {{- with .Values.prometheus.serviceMonitor.authorization }}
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
{{- if .Values.prometheus.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "hpa-controller.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "hpa-controller.labelsWith" (list . .Values.prometheus.podMonitor.additionalLabels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "hpa-controller.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - {{ include "hpa-controller.endpoint" (list . .Values.prometheus.podMonitor) | nindent 6 | trim }}
{{- end }}
