{{/*
What earlier releases had. `helm upgrade --reuse-values` carries their values over, and cannot unset one.

values: accepted by the schema, ignored, and named in the notes if they are set.
flags: rejected in extraArgs, because the controller would not start.
alerts: still accepted in prometheus.prometheusRules.disabled.
*/}}
{{- define "hpa-controller.removed" -}}
values:
  statusUpdateInterval: Use statusUpdateBudget, which is 20 per second by default.
  keepHistory: >-
    After a restart, scaling history starts from the current replicas, as in Kubernetes.
    You can delete the ConfigMaps named LEASE-history-N.
  keepHistoryInterval: It belonged to keepHistory.
flags: [--status-update-interval, --keep-history, --keep-history-interval, --record, --record-max-bytes]
alerts: [HPAControllerHistoryNotSaved]
{{- end -}}

{{/* Reject removed settings that cannot be ignored. One message covers all of them, so that its command works. */}}
{{- define "hpa-controller.checks.removed" -}}
{{- $flags := (include "hpa-controller.removed" . | fromYaml).flags -}}
{{- $found := list -}}
{{- $overrides := dict -}}

{{- $kept := list -}}
{{- range .Values.extraArgs -}}
{{- $flag := splitList "=" . | first -}}
{{- if has $flag $flags -}}
{{- $found = append $found (print $flag " in extraArgs") -}}
{{- else if hasPrefix "--metrics-source-option=http-json." . -}}
{{- $found = append $found "http-json in extraArgs" -}}
{{- else -}}
{{- $kept = append $kept . -}}
{{- end -}}
{{- end -}}
{{- if $found -}}{{- $_ := set $overrides "extraArgs" $kept -}}{{- end -}}

{{- $warning := "" -}}
{{- range $family, $names := .Values.metricsSources -}}
{{- if has "http-json" $names -}}
{{- $found = append $found (print "http-json in metricsSources." $family) -}}
{{- $_ := set $overrides (print "metricsSources." $family) (without $names "http-json" | default (list "api")) -}}
{{- $warning = " First move the metrics of http-json to Prometheus or a plug-in, or their HPAs stop scaling." -}}
{{- end -}}
{{- end -}}

{{- /* Without http-json and Prometheus, the metrics APIs may have nothing left to serve. */ -}}
{{- if and $warning .Values.metricsApi.enabled (not .Values.prometheus.url) -}}
{{- $hasSource := false -}}
{{- range $family := list "custom" "external" -}}
{{- if without (get $.Values.metricsSources $family | default (list)) "api" "http-json" -}}
{{- $hasSource = true -}}
{{- else if get $.Values.metricsApi $family -}}
{{- $_ := set $overrides (print "metricsApi." $family) false -}}
{{- end -}}
{{- end -}}
{{- if not $hasSource -}}{{- $_ := set $overrides "metricsApi.enabled" false -}}{{- end -}}
{{- end -}}

{{- if $found -}}
{{- /* The failed command may have unpinned the image, and --reuse-values would bring the old tag back. */ -}}
{{- $_ := set $overrides "image.tag" (.Values.image.tag | default "") -}}
{{- $command := printf "helm upgrade %s CHART --namespace %s --reuse-values" .Release.Name .Release.Namespace -}}
{{- range $key, $value := $overrides -}}
{{- /* JSON can escape the only character that would end the shell's quotes. */ -}}
{{- $command = printf "%s --set-json '%s=%s'" $command $key (toJson $value | replace "'" "\\u0027") -}}
{{- end -}}
{{- fail (printf "these settings were removed: %s.%s Delete them from your values file, or upgrade with: %s" (uniq $found | join ", ") $warning $command) -}}
{{- end -}}
{{- end -}}
