{{- include "hpa-controller.setDefaults" . -}}
{{- /*
Delete the Leases and the modes ConfigMap after `helm uninstall`. They are created at run time, so Helm does not own them,
and the controller loses its roles before it can release a Lease.

Each hook has the name of the object to delete. Helm deletes that object, creates the empty hook, and deletes the hook.
Unlike a Job, this needs no image and no permissions. Objects that the user named may be shared, so they stay. So do the
objects of a release with external roles or an existing ServiceAccount, whose pods may still write while they stop.
*/ -}}
{{- $hasOwnPermissions := and .Values.rbac.create .Values.serviceAccount.create }}
{{- if and $hasOwnPermissions (not .Values.shadow) (not .Values.leaderElectResourceName) (not .Values.leaderElectResourceNamespace) }}
{{- if .Release.IsInstall }}{{ include "hpa-controller.checks.unsharedLease" . }}{{ end }}
{{- $objects := dict }}
{{- if .Values.leaderElect }}
{{- range include "hpa-controller.resourceNames" (list . "lease") | fromJsonArray }}
{{- $_ := set $objects . (dict "apiVersion" "coordination.k8s.io/v1" "kind" "Lease") }}
{{- end }}
{{- end }}
{{- if not (kindIs "string" .Values.modesConfigMap) }}
{{- $_ := set $objects (include "hpa-controller.modesConfigMap" .) (dict "apiVersion" "v1" "kind" "ConfigMap") }}
{{- end }}
{{- range $name, $type := $objects }}
---
{{ toYaml $type }}
metadata:
  name: {{ quote $name }}
  namespace: {{ quote $.Release.Namespace }}
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- end }}
