{{/* The name of the Service, and of the Secret unless metricsApi.tls.secretName is set. */}}
{{- define "hpa-controller.metricsApi.name" -}}
{{- include "hpa-controller.suffixedName" (list . "metrics-api") -}}
{{- end -}}

{{/*
The served metric families, as a JSON list.

By default, a family is served if it has a source of its own. It is also served for annotated and configured queries,
unless another server provides it. Adding a query or a rule therefore never removes a family.
*/}}
{{- define "hpa-controller.metricsApi.families" -}}
{{- $families := list -}}
{{- $taken := list -}}
{{- $prometheus := .Values.prometheus -}}
{{- $isSharded := gt (int .Values.shards) 1 -}}
{{- $hasAnnotations := and $prometheus.url $prometheus.queryAnnotations (not $isSharded) -}}
{{- $rules := .Values.rules | default dict -}}
{{- /* The rules in an existing ConfigMap are unknown, so they may include external rules. */ -}}
{{- $lacksExternalRules := and $rules (not (or $rules.existing $rules.external $rules.externalRules)) -}}
{{- range $family := list "custom" "external" -}}
{{- $sources := without (get $.Values.metricsSources $family | default list) "api" -}}
{{- $ownSources := $sources -}}
{{- if and (eq $family "external") $lacksExternalRules -}}{{- $ownSources = without $sources "prometheus" -}}{{- end -}}
{{- /* A shard lacks the pods that the custom API needs. */ -}}
{{- $hasQueries := or $hasAnnotations (and $prometheus.queries (not (and $isSharded (eq $family "custom")))) -}}
{{- if hasKey $.Values.metricsApi $family -}}
{{- if get $.Values.metricsApi $family -}}
{{- if not (or $sources $hasAnnotations $prometheus.queries) -}}
{{- fail (printf "metricsApi.%s has nothing to serve. Set prometheus.url, or add a source other than api to metricsSources.%s." $family $family) -}}
{{- end -}}
{{- $families = append $families $family -}}
{{- end -}}
{{- else if $ownSources -}}
{{- $families = append $families $family -}}
{{- else if and $hasQueries (include "hpa-controller.metricsApi.otherOwner" (list $ $family)) -}}
{{- $taken = append $taken $family -}}
{{- else if $hasQueries -}}
{{- $families = append $families $family -}}
{{- end -}}
{{- end -}}
{{- /* If other servers provide everything, keep the families, so that the error names their owner. */ -}}
{{- toJson ($families | default $taken) -}}
{{- end -}}

{{- define "hpa-controller.checks.metricsApi" -}}
{{- $api := .Values.metricsApi -}}
{{- if $api.enabled -}}
{{- $families := include "hpa-controller.metricsApi.families" . | fromJsonArray -}}
{{- if not $families -}}
{{- fail "metricsApi.enabled has nothing to serve. Set prometheus.url, or add another source to metricsSources.custom or metricsSources.external." -}}
{{- end -}}
{{- if .Values.namespaces -}}
{{- fail "metricsApi serves the whole cluster, so it cannot be combined with namespaces. Serve it from a second release with shadow=true." -}}
{{- end -}}
{{- if and (has "custom" $families) (gt (int .Values.shards) 1) -}}
{{- fail "the custom metrics API needs the pods of all namespaces, but each shard caches only its own. Set metricsApi.custom=false, and serve it from a second release with shadow=true and shards=1." -}}
{{- end -}}
{{- if has (int $api.port) (list (int .Values.metrics.port) (int .Values.health.port) 8082) -}}
{{- fail (printf "metricsApi.port %d is already used for metrics, health or introspection. Choose another port." (int $api.port)) -}}
{{- end -}}
{{- if and .Values.hostNetwork (has (int $api.port) (list 6443 10250)) -}}
{{- fail (printf "with hostNetwork, metricsApi.port %d conflicts with the API server or the kubelet on the same node. Choose another port, such as 8443." (int $api.port)) -}}
{{- end -}}
{{- if and $api.tls.certManager.issuerRef (not (and $api.tls.certManager.enabled $api.tls.certManager.issuerRef.name)) -}}
{{- fail "metricsApi.tls.certManager.issuerRef needs a name and metricsApi.tls.certManager.enabled=true." -}}
{{- end -}}
{{- if and $api.tls.secretName $api.tls.certManager.enabled -}}
{{- fail "metricsApi.tls.secretName and metricsApi.tls.certManager are mutually exclusive. Remove one of them." -}}
{{- end -}}
{{- if and $api.tls.caBundle (not $api.tls.secretName) -}}
{{- fail "metricsApi.tls.caBundle is unused. Set metricsApi.tls.secretName or remove the bundle." -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The other server that provides a family which this release would register, or nothing. Takes (list $ family). */}}
{{- define "hpa-controller.metricsApi.otherOwner" -}}
{{- $root := index . 0 -}}
{{- $family := index . 1 -}}
{{- $owner := "" -}}
{{- if $root.Values.metricsApi.createApiServices -}}
{{- $isRegistered := false -}}
{{- range $version := list "v1beta2" "v1beta1" -}}
{{- with lookup "apiregistration.k8s.io/v1" "APIService" "" (printf "%s.%s.metrics.k8s.io" $version $family) -}}
{{- $isRegistered = true -}}
{{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . -}}
{{- $namespace := dig "metadata" "annotations" "meta.helm.sh/release-namespace" "" . -}}
{{- if not $release -}}
{{- $owner = printf "the Service %s/%s" (dig "spec" "service" "namespace" "" .) (dig "spec" "service" "name" "" .) -}}
{{- else if or (ne $release $root.Release.Name) (ne $namespace $root.Release.Namespace) -}}
{{- $owner = printf "the Helm release %s in namespace %s" $release $namespace -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- /* Argo CD and `helm template` cannot look up objects, but can tell that KEDA is installed. */ -}}
{{- $isUndecided := and (eq $family "external") (not $isRegistered) (not (hasKey $root.Values.metricsApi $family)) -}}
{{- if and $isUndecided ($root.Capabilities.APIVersions.Has "keda.sh/v1alpha1") -}}
{{- $owner = "KEDA (if KEDA does not serve it, set metricsApi.external=true)" -}}
{{- end -}}
{{- end -}}
{{- $owner -}}
{{- end -}}

{{/* Fail if another server provides a family. Takes (list $ family). */}}
{{- define "hpa-controller.metricsApi.checkOwner" -}}
{{- $family := index . 1 -}}
{{- with include "hpa-controller.metricsApi.otherOwner" . -}}
{{- fail (printf "the API %s.metrics.k8s.io belongs to %s, and only one server can provide it. Set metricsApi.%s=false to keep that server, or remove it first: see docs/guides/migrate-from-prometheus-adapter.md." $family . $family) -}}
{{- end -}}
{{- end -}}
