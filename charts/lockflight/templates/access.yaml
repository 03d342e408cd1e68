{{- /*
What Environment.spec.access gives in target namespaces: put together from the built-in roles, so that they hold what those
hold. A ClusterRole of yours joins by the label lockflight.dev/aggregate-to-access-<level>: "true".
*/}}
{{- range $level, $from := dict "view" (list "view") "operate" (list "view") "edit" (list "view" "edit") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: lockflight-access-{{ $level }}
  labels: {{- include "lockflight.labels" $ | nindent 4 }}
aggregationRule:
  clusterRoleSelectors:
  {{- range $from }}
  - matchLabels: {rbac.authorization.k8s.io/aggregate-to-{{ . }}: "true"}
  {{- end }}
  - matchLabels: {lockflight.dev/aggregate-to-access-{{ $level }}: "true"}
{{- end }}
{{- include "lockflight.part" (dict "root" . "name" "failure-logs" "to" (list "access-view" "access-operate")) }}
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [lockflight-failure-logs]
  verbs: [get]
{{- include "lockflight.part" (dict "root" . "name" "operate" "to" (list "access-operate" "access-edit")) }}
- apiGroups: [""]
  resources: [pods]
  verbs: [delete]
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
- apiGroups: [apps]
  resources: [deployments/scale, statefulsets/scale]
  verbs: [update, patch]
- apiGroups: [argoproj.io]
  resources: [rollouts/status]
  verbs: [patch]
---
# What purpose OnCall adds to level Operate. The policy lockflight-on-call knows its holders by the verb operate, and
# limits them to restarts and to Jobs of CronJobs, also where the guard is off.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: lockflight-access-on-call
  labels: {{- include "lockflight.labels" . | nindent 4 }}
rules:
- apiGroups: [lockflight.dev]
  resources: [targetnamespaces]
  verbs: [operate]
- apiGroups: [apps]
  resources: [deployments, statefulsets, daemonsets]
  verbs: [patch]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [create]
