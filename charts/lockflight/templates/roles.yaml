{{- /*
An aggregated ClusterRole for each job. Bind it with a RoleBinding in a stack, as charts/lockflight-stack does, or with a
ClusterRoleBinding for all stacks (values.people). To extend a job, label your own ClusterRole with
lockflight.dev/aggregate-to-<job>: "true". `rules` is not set, because the cluster's aggregation controller writes it.

Permissions to decide are granted by name: lockflight-approver, -signer, -attester, -waiver, -deputy, and -relay give access to
the objects, and the stack's own Roles name the role or the type of evidence.
*/}}
{{- $kinds := include "lockflight.kinds" . | fromYamlArray }}
{{- $jobs := list "viewer" "release-manager" "train-manager" "on-call" "approver" "cab" "emergency-cab" "signer" "attester" "waiver" "deputy" "relay" "governor" "platform-admin" "incident-manager" "auditor" }}
{{- range $jobs }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: lockflight-{{ . }}
  labels: {{- include "lockflight.labels" $ | nindent 4 }}
aggregationRule:
  clusterRoleSelectors:
  - matchLabels: {lockflight.dev/aggregate-to-{{ . }}: "true"}
{{- end }}
{{- /* All jobs include reading, and so does the built-in ClusterRole view. */}}
{{- include "lockflight.part" (dict "root" . "name" "read" "to" $jobs "more" (dict "rbac.authorization.k8s.io/aggregate-to-view" "true")) }}
- apiGroups: [lockflight.dev]
  resources: {{ without $kinds "auditrecords" | toJson }}
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [events]
  verbs: [get, list, watch]
{{- include "lockflight.part" (dict "root" . "name" "deliver" "to" (list "release-manager")) }}
- apiGroups: [lockflight.dev]
  resources: [releases, promotions, changerequests]
  verbs: [create, update, patch]
- apiGroups: [lockflight.dev]
  resources: [approvalroles]
  resourceNames: [requester]
  verbs: [submit]
- apiGroups: [lockflight.dev]
  resources: [changerequests/status]
  verbs: [get, patch, update]
{{- /* Not lift: those whom a freeze stops cannot end it. Policy rule-objects lets them patch only the hold of a train. */}}
- apiGroups: [lockflight.dev]
  resources: [freezewindows]
  verbs: [create, patch]
{{- /*
Release managers steer trains; lockflight-release-manager is the job of those who build releases. Of a release, only the
hold can be patched. Policy rule-objects limits the patches of calendars to movedTrains, and of freezes to holds.
*/}}
{{- include "lockflight.part" (dict "root" . "name" "steer-trains" "to" (list "train-manager")) }}
- apiGroups: [lockflight.dev]
  resources: [promotions, changerequests, freezewindows]
  verbs: [create, patch]
- apiGroups: [lockflight.dev]
  resources: [promotions]
  verbs: [deliver]
- apiGroups: [lockflight.dev]
  resources: [releases]
  verbs: [patch]
- apiGroups: [lockflight.dev]
  resources: [releasecalendars]
  verbs: [patch, move]
- apiGroups: [lockflight.dev]
  resources: [changerequests/status]
  verbs: [get, patch]
- apiGroups: [lockflight.dev]
  resources: [approvalroles]
  resourceNames: [requester]
  verbs: [submit]
- apiGroups: [lockflight.dev]
  resources: [approvalroles]
  resourceNames: [release-manager]
  verbs: [review]
{{- /*
Policy on-call-job limits what those write who may respond, but neither deliver nor create releases. RBAC cannot tell a
rollback from another promotion, or an emergency from another change.
*/}}
{{- include "lockflight.part" (dict "root" . "name" "respond" "to" (list "on-call")) }}
- apiGroups: [lockflight.dev]
  resources: [promotions]
  verbs: [create, patch, respond]
- apiGroups: [lockflight.dev]
  resources: [changerequests]
  verbs: [create, patch]
- apiGroups: [lockflight.dev]
  resources: [releases, changerequests/status]
  verbs: [patch]
- apiGroups: [lockflight.dev]
  resources: [freezewindows]
  verbs: [create]
{{- /* To answer when the emergency CAB defers with a question. */}}
- apiGroups: [lockflight.dev]
  resources: [approvalroles]
  resourceNames: [requester]
  verbs: [submit]
{{- include "lockflight.part" (dict "root" . "name" "decide" "to" (list "approver" "cab" "emergency-cab")) }}
- apiGroups: [lockflight.dev]
  resources:
  - changerequests/status
  - changesystems/status
  - environments/status
  - freezewindows/status
  - releasecalendars/status
  - standardchanges/status
  verbs: [get, patch, update]
- apiGroups: [lockflight.dev]
  resources: [freezewindows]
  verbs: [create, patch, update, lift]
- apiGroups: [lockflight.dev]
  resources: [delegations]
  verbs: [create, patch, update]
{{- include "lockflight.part" (dict "root" . "name" "notify-me" "to" (list "approver" "cab" "emergency-cab" "signer")) }}
{{- /* Mails to themselves. Policy rule-objects refuses any other notifier without the right to govern. */}}
- apiGroups: [lockflight.dev]
  resources: [notifiers]
  verbs: [create, delete, patch, update]
{{- range $job, $roles := dict "cab" .Values.roles.cab "emergency-cab" .Values.roles.emergencyCab }}
{{- if $roles }}
{{- include "lockflight.part" (dict "root" $ "name" (printf "approve-as-%s" $job) "to" (list $job)) }}
- apiGroups: [lockflight.dev]
  resources: [approvalroles]
  resourceNames: {{ toJson $roles }}
  verbs: [approve, review]
{{- end }}
{{- end }}
{{- include "lockflight.part" (dict "root" . "name" "sign-off" "to" (list "signer")) }}
- apiGroups: [lockflight.dev]
  resources: [promotions/status]
  verbs: [get, patch, update]
{{- include "lockflight.part" (dict "root" . "name" "attest" "to" (list "attester" "waiver")) }}
- apiGroups: [lockflight.dev]
  resources: [releases/status, promotions/status]
  verbs: [get, patch, update]
{{- include "lockflight.part" (dict "root" . "name" "deputize" "to" (list "deputy")) }}
- apiGroups: [lockflight.dev]
  resources: [changerequests/status]
  verbs: [get, patch, update]
{{- include "lockflight.part" (dict "root" . "name" "relay" "to" (list "relay")) }}
- apiGroups: [lockflight.dev]
  resources: [changerequests/status, promotions/status]
  verbs: [get, patch, update]
{{- include "lockflight.part" (dict "root" . "name" "govern" "to" (list "governor" "platform-admin")) }}
- apiGroups: [lockflight.dev]
  resources: [environments, freezewindows, notifiers, releasecalendars, standardchanges]
  verbs: [create, update, patch, delete, govern]
{{- /* Clusters are in the operator's namespace, so a RoleBinding in a stack does not grant this. */}}
{{- include "lockflight.part" (dict "root" . "name" "connect" "to" (list "platform-admin")) }}
- apiGroups: [lockflight.dev]
  resources: [clusters]
  verbs: [create, update, patch, delete, govern, use]
- apiGroups: [lockflight.dev]
  resources: [changesystems]
  verbs: [create, update, patch, delete, govern]
{{- /* Namespaces and `bind` are cluster-wide, so a RoleBinding in a stack does not grant this. */}}
{{- include "lockflight.part" (dict "root" . "name" "bind" "to" (list "platform-admin")) }}
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get, list, watch, create, update, patch]
- apiGroups: [lockflight.dev]
  resources: [targetnamespaces]
  verbs: [bind]
{{- /* This only allows starting and ending the access. Writing also requires the group guard.breakGlass.group, and RBAC. */}}
{{- include "lockflight.part" (dict "root" . "name" "break-glass" "to" (list "incident-manager")) }}
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get, list, patch]
- apiGroups: [lockflight.dev]
  resources: [targetnamespaces]
  verbs: [break-glass]
{{- /* The audit trail, and the permissions for `lockflight rights`. */}}
{{- include "lockflight.part" (dict "root" . "name" "audit" "to" (list "auditor")) }}
- apiGroups: [lockflight.dev]
  resources: [auditrecords]
  verbs: [get, list, watch]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [clusterroles, clusterrolebindings, roles, rolebindings]
  verbs: [get, list, watch]
- apiGroups: [admissionregistration.k8s.io]
  resources:
  - validatingadmissionpolicies
  - validatingadmissionpolicybindings
  - mutatingadmissionpolicies
  - mutatingadmissionpolicybindings
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get, list, watch]
- apiGroups: [authorization.k8s.io]
  resources: [subjectaccessreviews]
  verbs: [create]
{{- range $job, $subjects := dict "viewer" .Values.people.viewers "train-manager" .Values.people.releaseManagers "on-call" .Values.people.onCall "cab" .Values.people.cab "emergency-cab" .Values.people.emergencyCab "platform-admin" .Values.people.platformAdmins "incident-manager" .Values.people.incidentManagers "auditor" .Values.people.auditors }}
{{- if $subjects }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: lockflight-{{ $job }}
  labels: {{- include "lockflight.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: lockflight-{{ $job }}
subjects:
{{- range $subjects }}
- kind: {{ .kind }}
  name: {{ .name | quote }}
  {{- if eq .kind "ServiceAccount" }}
  namespace: {{ .namespace }}
  {{- else }}
  apiGroup: rbac.authorization.k8s.io
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- /* Objects that apply to all stacks: freezes, trains, board meetings, minimum rules. charts/lockflight-stack binds the people. */}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: lockflight-shared-rules
  namespace: {{ .Release.Namespace }}
  labels: {{- include "lockflight.labels" . | nindent 4 }}
rules:
- apiGroups: [lockflight.dev]
  resources: [changesystems, environments, freezewindows, releasecalendars, standardchanges]
  verbs: [get, list, watch]
