{{/* The alerts from files/alerts.yaml that apply to this release, as a YAML list. */}}
{{- define "hpa-controller.alerts" -}}
{{- $file := .Files.Get "files/alerts.yaml" | fromYaml -}}
{{- $excluded := list -}}
{{- if .Values.shadow -}}
{{- $excluded = list "HPAControllerNoLeader" "HPAControllerShardNoLeader" "HPAForeignWriter" -}}
{{- else if not (include "hpa-controller.modesConfigMap" .) -}}
{{- $excluded = list "HPAShadowDifference" -}}
{{- end -}}
{{- $alerts := list -}}
{{- range (first $file.groups).rules -}}
{{- if not (has .alert $excluded) -}}{{- $alerts = append $alerts . -}}{{- end -}}
{{- end -}}
{{- toYaml $alerts -}}
{{- end -}}
