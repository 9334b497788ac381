{{- include "hpa-controller.setDefaults" . -}}
{{- if .Values.metricsApi.enabled }}
{{- $api := .Values.metricsApi }}
{{- $name := include "hpa-controller.metricsApi.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $host := printf "%s.%s.svc" $name $namespace }}
{{- $labels := include "hpa-controller.labels" . }}
{{- $caBundle := "" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  namespace: {{ quote $namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  selector:
    {{- include "hpa-controller.selectorLabels" . | nindent 4 }}
  ports:
    - name: https
      port: {{ $api.port }}
      targetPort: metrics-api
{{- if $api.tls.certManager.enabled }}
{{- if not $api.tls.certManager.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ quote $name }}
  namespace: {{ quote $namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  selfSigned: {}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ quote $name }}
  namespace: {{ quote $namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  secretName: {{ quote $name }}
  commonName: {{ quote $name }}
  dnsNames: [{{ quote $host }}]
  {{- if not $api.tls.certManager.issuerRef }}
  # A self-signed certificate is its own CA, so each renewal interrupts the APIs until the pods have loaded it.
  duration: 87600h
  {{- end }}
  issuerRef:
    {{- $api.tls.certManager.issuerRef | default (dict "kind" "Issuer" "name" $name) | toYaml | nindent 4 }}
{{- else if $api.tls.secretName }}
{{- $caBundle = $api.tls.caBundle | default "" | b64enc }}
{{- if not $caBundle }}
{{- $caBundle = lookup "v1" "Secret" $namespace $api.tls.secretName | dig "data" "ca.crt" "" }}
{{- end }}
{{- if not $caBundle }}
{{- fail (printf "cannot read ca.crt from the Secret %s/%s. Add that key, or set metricsApi.tls.caBundle." $namespace $api.tls.secretName) }}
{{- end }}
{{- else }}
{{- /* A new certificate on each upgrade would interrupt the APIs until the pods have loaded it. */}}
{{- $data := lookup "v1" "Secret" $namespace $name | dig "data" dict }}
{{- if not (get $data "ca.crt") }}
{{- $ca := genCA "hpa-controller-ca" 3650 }}
{{- $certificate := genSignedCert $name nil (list $host) 3650 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) }}
{{- end }}
{{- $caBundle = get $data "ca.crt" }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote $name }}
  namespace: {{ quote $namespace }}
  labels:
    {{- $labels | nindent 4 }}
type: kubernetes.io/tls
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
{{- if .Values.rbac.create }}
---
# Allows reading the CA and the names of the API server's front proxy.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ printf "%s-auth-reader" (include "hpa-controller.clusterName" .) | quote }}
  namespace: kube-system
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: extension-apiserver-authentication-reader
subjects:
  - kind: ServiceAccount
    name: {{ include "hpa-controller.serviceAccountName" . | quote }}
    namespace: {{ quote $namespace }}
{{- end }}
{{- if $api.createApiServices }}
{{- $versions := dict "custom" (list "v1beta1" "v1beta2") "external" (list "v1beta1") }}
{{- range $family := include "hpa-controller.metricsApi.families" . | fromJsonArray }}
{{- include "hpa-controller.metricsApi.checkOwner" (list $ $family) }}
{{- range $index, $version := get $versions $family }}
{{- $apiService := printf "%s.%s.metrics.k8s.io" $version $family }}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: {{ $apiService }}
  labels:
    {{- $labels | nindent 4 }}
  {{- if $api.tls.certManager.enabled }}
  annotations:
    cert-manager.io/inject-ca-from: "{{ $namespace }}/{{ $name }}"
  {{- end }}
spec:
  group: {{ $family }}.metrics.k8s.io
  version: {{ $version }}
  groupPriorityMinimum: 100
  versionPriority: {{ mul 100 (add1 $index) }}
  service:
    name: {{ quote $name }}
    namespace: {{ quote $namespace }}
    port: {{ $api.port }}
  {{- with $caBundle }}
  caBundle: {{ . }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
