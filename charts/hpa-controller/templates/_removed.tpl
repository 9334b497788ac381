{{/*
What earlier releases had. `helm upgrade --reuse-values` carries their values over, and cannot unset one.

values: accepted by the schema, ignored, and named in the notes if they are set.
flagValues: rejected unless they are empty, because ignoring one would change scaling. extraArgs takes their flags.
flags: rejected in extraArgs, because the controller would not start.
alerts: still accepted in prometheus.prometheusRules.disabled.
*/}}
{{- define "hpa-controller.removed" -}}
values:
  statusUpdateInterval: Use --status-update-budget in extraArgs. Its default is 20 per second.
  keepHistory: >-
    After a restart, scaling history starts from the current replicas, as in Kubernetes.
    You can delete the ConfigMaps named LEASE-history-N.
  keepHistoryInterval: It belonged to keepHistory.
flagValues:
  emulatedVersion: --emulated-version
  horizontalPodAutoscalerSyncPeriod: --horizontal-pod-autoscaler-sync-period
  horizontalPodAutoscalerDownscaleStabilization: --horizontal-pod-autoscaler-downscale-stabilization
  horizontalPodAutoscalerTolerance: --horizontal-pod-autoscaler-tolerance
  horizontalPodAutoscalerCpuInitializationPeriod: --horizontal-pod-autoscaler-cpu-initialization-period
  horizontalPodAutoscalerInitialReadinessDelay: --horizontal-pod-autoscaler-initial-readiness-delay
  concurrentHorizontalPodAutoscalerSyncs: --concurrent-horizontal-pod-autoscaler-syncs
  algorithm: --algorithm
  statusUpdateBudget: --status-update-budget
  syncLogMib: --sync-log-mib
  minSyncPeriod: --min-sync-period
  kubeApiQps: --kube-api-qps
  kubeApiBurst: --kube-api-burst
  foreignWriterSilencePeriods: --foreign-writer-silence-periods
  maxSampleAge: --max-sample-age
  leaderElectLeaseDuration: --leader-elect-lease-duration
  leaderElectRenewDeadline: --leader-elect-renew-deadline
  leaderElectRetryPeriod: --leader-elect-retry-period
flags: [--status-update-interval, --keep-history, --keep-history-interval, --record, --record-max-bytes]
alerts: [HPAControllerHistoryNotSaved]
{{- end -}}

{{/* The removed values in use that another value replaces, as a YAML list. `set` has the settings with the same effect. */}}
{{- define "hpa-controller.replacedValues" -}}
{{- if .tolerateControlPlane }}
{{- $toleration := dict "key" "node-role.kubernetes.io/control-plane" "operator" "Exists" "effect" "NoSchedule" }}
- name: tolerateControlPlane
  use: tolerations
  set:
    tolerateControlPlane: false
    tolerations: {{ prepend .tolerations $toleration | toJson }}
{{- end }}
{{- with .networkPolicy.healthFrom }}
{{- $rule := dict "from" . "ports" (list (dict "port" "health" "protocol" "TCP")) }}
- name: networkPolicy.healthFrom
  use: networkPolicy.additionalIngress
  set:
    networkPolicy.healthFrom: []
    networkPolicy.additionalIngress: {{ append ($.networkPolicy.additionalIngress | default list) $rule | toJson }}
{{- end }}
{{- /* --reuse-values cannot empty a map, so the old one is ignored once the new one is set. */}}
{{- if and .prometheus.rules (not .rules) }}
- name: prometheus.rules
  use: rules
  set:
    rules: {{ toJson .prometheus.rules }}
{{- end }}
{{- with .prometheus.existingRulesConfigMap }}
- name: prometheus.existingRulesConfigMap
  use: rules.existing, but first copy the ConfigMap's key rules.yaml to config.yaml
  set:
    prometheus.existingRulesConfigMap: ""
    rules.existing: {{ toJson . }}
{{- end }}
{{- $monitor := .prometheus.serviceMonitor }}
{{- if (.prometheus.podMonitor).enabled }}
{{- $monitor = .prometheus.podMonitor }}
- name: prometheus.podMonitor
  use: prometheus.serviceMonitor, with labels that your serviceMonitorSelector matches
  set:
    prometheus.podMonitor.enabled: false
    {{- range $key, $value := $monitor }}
    {{- if $value }}
    prometheus.serviceMonitor.{{ $key }}: {{ toJson $value }}
    {{- end }}
    {{- end }}
{{- end }}
{{- if .prometheus.kubeControllerManagerJob }}
{{- $rule := dict "sourceLabels" (list "__name__") "regex" "(horizontal_pod_autoscaler_controller|workqueue)_.+" "targetLabel" "job" "replacement" "kube-controller-manager" "action" "replace" }}
- name: prometheus.kubeControllerManagerJob
  use: prometheus.serviceMonitor.metricRelabelings
  set:
    prometheus.kubeControllerManagerJob: false
    prometheus.serviceMonitor.metricRelabelings: {{ prepend ($monitor.metricRelabelings | default list) $rule | toJson }}
{{- end }}
{{- end -}}

{{/* Reject removed settings that cannot be ignored. One message covers all of them, so that its command works. */}}
{{- define "hpa-controller.checks.removed" -}}
{{- $removed := include "hpa-controller.removed" . | fromYaml -}}
{{- $found := list -}}
{{- $overrides := dict -}}

{{- $kept := list -}}
{{- range .Values.extraArgs -}}
{{- $flag := splitList "=" . | first -}}
{{- if has $flag $removed.flags -}}
{{- $found = append $found (print $flag " in extraArgs") -}}
{{- else if hasPrefix "--metrics-source-option=http-json." . -}}
{{- $found = append $found "http-json in extraArgs" -}}
{{- else -}}
{{- $kept = append $kept . -}}
{{- end -}}
{{- end -}}
{{- range $key, $flag := $removed.flagValues -}}
{{- /* An unset value formats as "". Zero formats as "0" and counts. */ -}}
{{- $value := include "hpa-controller.scalar" (get $.Values $key) -}}
{{- $isOldDefault := and (eq $key "concurrentHorizontalPodAutoscalerSyncs") (eq $value "64") -}}
{{- if and $value (not $isOldDefault) -}}
{{- $found = append $found (printf "%s (use %s in extraArgs)" $key $flag) -}}
{{- $kept = prepend $kept (printf "%s=%s" $flag $value) -}}
{{- $_ := set $overrides $key "" -}}
{{- end -}}
{{- end -}}
{{- if $found -}}{{- $_ := set $overrides "extraArgs" $kept -}}{{- end -}}

{{- range include "hpa-controller.replacedValues" .Values | fromYamlArray -}}
{{- $found = append $found (printf "%s (use %s)" .name .use) -}}
{{- range $key, $value := .set -}}{{- $_ := set $overrides $key $value -}}{{- end -}}
{{- end -}}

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
{{- /* With `helm install`, `helm template` and Argo CD, there is no release to upgrade. */ -}}
{{- $command := "Replace them in your values. These settings have the same effect:" -}}
{{- if .Release.IsUpgrade -}}
{{- /* The failed command may have chosen another image, and --reuse-values would bring the old image back. */ -}}
{{- range list "registry" "repository" "tag" "digest" -}}
{{- $_ := set $overrides (print "image." .) (get $.Values.image .) -}}
{{- end -}}
{{- $command = printf "Change your values file, or use the next command. It leaves out your other changes, so apply those afterwards. Replace CHART, and upgrade with: helm upgrade %s CHART --namespace %s --reuse-values" .Release.Name .Release.Namespace -}}
{{- end -}}
{{- range $key, $value := $overrides -}}
{{- /* JSON can escape the only character that would end the shell's quotes. */ -}}
{{- $command = printf "%s --set-json '%s=%s'" $command $key (toJson $value | replace "'" "\\u0027") -}}
{{- end -}}
{{- fail (printf "these settings were removed: %s.%s %s" (uniq $found | join ", ") $warning $command) -}}
{{- end -}}
{{- end -}}
