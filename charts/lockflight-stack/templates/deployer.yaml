{{- /* The virtual deployer of each target namespace, and the operator's permission to impersonate it. */}}
{{- /* What a tool needs in a namespace besides the chart's kinds: dict tool, namespace. Before 3.5, Argo CD reads the
namespace before it applies a Role or a RoleBinding. */}}
{{- define "stack.toolRules" }}
{{- if and .tool (eq .tool.type "ArgoCD") }}
- apiGroups: [""]
  resources: [namespaces]
  resourceNames: [{{ .namespace | quote }}]
  verbs: [get]
{{- end }}
{{- end }}
{{- include "stack.checkNeeds" . }}
{{- include "stack.checkRules" . }}
{{- $targets := include "stack.targets" . | fromYamlArray }}
{{- range $targets }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: lockflight-deployer
  namespace: {{ .namespace }}
  labels: {{- include "stack.labels" $ | nindent 4 }}
rules: {{- concat $.Values.deployer.rules $.Values.deployer.extraRules (.rules | default list) | toYaml | nindent 0 }}
{{- include "stack.wildcardRules" (dict "roles" .wildcardRoles "kind" "Role" "verbs" (list "bind" "escalate")) }}
{{- include "stack.wildcardRules" (dict "roles" .wildcardRoles "kind" "ClusterRole" "verbs" (list "bind")) }}
{{- if .tool }}
{{- /* As long as the tool's account has this permission, its pinned objects cannot be released or deleted. */}}
- apiGroups: [lockflight.dev]
  resources: [targetnamespaces]
  resourceNames: [{{ .namespace | quote }}]
  verbs: [deploy]
{{- include "stack.toolRules" (dict "tool" .tool "namespace" .namespace) }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: lockflight-deployer
  namespace: {{ .namespace }}
  labels: {{- include "stack.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: lockflight-deployer
subjects:
{{ include "stack.deployers" . }}
{{- end }}
{{- /* Cluster add-ons: the kinds that the environment allows, and what ClusterRoles in charts may grant. */}}
{{- range $targets }}
{{- if .clusterResources }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: lockflight-deployer-{{ .namespace }}
  labels: {{- include "stack.labels" $ | nindent 4 }}
rules:
{{- include "stack.resourceRules" (dict "resources" .clusterResources "virtual" "clusterresources") }}
{{- include "stack.wildcardRules" (dict "roles" .wildcardRoles "kind" "ClusterRole" "verbs" (list "bind" "escalate")) }}
{{- with concat ($.Values.deployer.clusterRules | default list) (.clusterRules | default list) }}
{{ toYaml . }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: lockflight-deployer-{{ .namespace }}
  labels: {{- include "stack.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: lockflight-deployer-{{ .namespace }}
subjects:
{{ include "stack.deployers" . }}
{{- end }}
{{- end }}
{{- /* The virtual user that grants people access. It may only create RoleBindings to the roles of the access ladder. */}}
{{- range $targets }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: lockflight-access
  namespace: {{ .namespace }}
  labels: {{- include "stack.labels" $ | nindent 4 }}
rules:
- apiGroups: [rbac.authorization.k8s.io]
  resources: [rolebindings]
  verbs: [create, patch, delete]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [clusterroles]
  resourceNames: [lockflight-access-view, lockflight-access-operate, lockflight-access-edit, lockflight-access-on-call]
  verbs: [bind]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: lockflight-access
  namespace: {{ .namespace }}
  labels: {{- include "stack.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: lockflight-access
subjects:
- kind: User
  name: "lockflight:access:{{ .namespace }}"
  apiGroup: rbac.authorization.k8s.io
{{- end }}
{{- /* Permissions for the dry runs of the self-test, so that the guard refuses them and not RBAC. A policy refuses all other requests. */}}
{{- range include "stack.guarded" . | fromYamlArray }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: lockflight-probe
  namespace: {{ .namespace }}
  labels: {{- include "stack.labels" $ | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [configmaps]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: lockflight-probe
  namespace: {{ .namespace }}
  labels: {{- include "stack.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: lockflight-probe
subjects:
- kind: User
  name: "lockflight:probe"
  apiGroup: rbac.authorization.k8s.io
{{- end }}
{{- if $targets }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: lockflight-stack-{{ .Values.stack }}-impersonate
  labels: {{- include "stack.labels" . | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [users]
  resourceNames:
  {{- range $targets }}
  - "lockflight:deployer:{{ .namespace }}"
  - "lockflight:access:{{ .namespace }}"
  {{- end }}
  {{- if include "stack.guarded" . | fromYamlArray }}
  - "lockflight:probe"
  {{- end }}
  verbs: [impersonate]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: lockflight-stack-{{ .Values.stack }}-impersonate
  labels: {{- include "stack.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: lockflight-stack-{{ .Values.stack }}-impersonate
subjects:
- kind: ServiceAccount
  name: {{ .Values.operator.serviceAccount }}
  namespace: {{ .Values.operator.namespace }}
{{- end }}
{{- if not .Values.cluster }}
{{- /* The ConfigMaps and Secrets that valuesFrom may use. They can be read by name, but not listed. */}}
{{- include "stack.role" (dict "root" . "name" "lockflight-operator") }}
- apiGroups: [""]
  resources: [configmaps, secrets]
  verbs: [get]
{{- $account := dict "kind" "ServiceAccount" "name" .Values.operator.serviceAccount "namespace" .Values.operator.namespace }}
{{- include "stack.binding" (dict "root" . "name" "lockflight-operator" "subjects" (list $account)) }}
{{- end }}
