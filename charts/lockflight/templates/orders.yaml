{{- /*
Orders to the audit trail stand as annotations on this namespace. Who may give one is held by name; `patch` on the
namespace alone changes none of its labels or annotations that mean something: policies see to that.
*/}}
{{- range $verb, $subjects := dict "hold" .Values.people.legal "restore" .Values.people.restorers "backup" .Values.people.backupOperators }}
{{- if $subjects }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: lockflight-audit-{{ $verb }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "lockflight.labels" $ | nindent 4 }}
rules:
- apiGroups: [lockflight.dev]
  resources: [auditrecords]
  verbs: [{{ $verb }}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: lockflight-audit-{{ $verb }}
  labels: {{- include "lockflight.labels" $ | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [namespaces]
  resourceNames: [{{ $.Release.Namespace }}]
  verbs: [get, patch]
{{- range $kind, $scope := dict "Role" (printf "\n  namespace: %s" $.Release.Namespace) "ClusterRole" "" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: lockflight-audit-{{ $verb }}
  {{- $scope }}
  labels: {{- include "lockflight.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: lockflight-audit-{{ $verb }}
subjects:
{{- range $subjects }}
{{- if eq .kind "ServiceAccount" }}
- {kind: ServiceAccount, name: {{ .name | quote }}, namespace: {{ .namespace | quote }}}
{{- else }}
- {kind: {{ .kind }}, name: {{ .name | quote }}, apiGroup: rbac.authorization.k8s.io}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
