{{- if not .Values.cluster }}
{{- /*
Who does what in this stack. The ClusterRoles are those of the chart lockflight; as which role somebody decides, or for
which evidence, is a Role of the stack that names it.
*/}}
{{- $people := .Values.people }}
{{- $all := list }}
{{- range $job, $subjects := dict "viewer" $people.viewers "release-manager" (include "stack.releasers" . | fromYamlArray) "on-call" $people.onCall "governor" $people.governors "auditor" $people.auditors }}
{{- with $subjects }}
{{- $all = concat $all . }}
{{- include "stack.binding" (dict "root" $ "name" (printf "lockflight-%s" $job) "kind" "ClusterRole" "subjects" .) }}
{{- end }}
{{- end }}
{{- range $name, $subjects := $people.promoters }}
{{- $role := printf "lockflight-promote-%s" $name }}
{{- include "stack.role" (dict "root" $ "name" $role) }}
- apiGroups: [lockflight.dev]
  resources: [environments]
  resourceNames: [{{ $name }}]
  verbs: [promote]
{{- include "stack.binding" (dict "root" $ "name" $role "subjects" $subjects) }}
{{- end }}
{{- range include "stack.rights" . | fromYamlArray }}
{{- $right := . }}
{{- $everyone := list }}
{{- $named := get $people .people }}
{{- if eq .people "attesters" }}
{{- $named = include "stack.attesters" $ | fromYaml }}
{{- end }}
{{- range $name, $subjects := $named }}
{{- if $subjects }}
{{- $everyone = concat $everyone $subjects }}
{{- $role := printf "lockflight-%s-%s" $right.verb $name }}
{{- include "stack.role" (dict "root" $ "name" $role) }}
- apiGroups: [lockflight.dev]
  resources: [{{ $right.resource }}]
  resourceNames: [{{ $name }}]
  verbs: {{ prepend ($right.also | default list) $right.verb | toJson }}
{{- include "stack.binding" (dict "root" $ "name" $role "subjects" $subjects) }}
{{- end }}
{{- end }}
{{- $all = concat $all $everyone }}
{{- with uniq $everyone }}
{{- include "stack.binding" (dict "root" $ "name" (printf "lockflight-%s" $right.job) "kind" "ClusterRole" "subjects" .) }}
{{- end }}
{{- end }}
{{- /* Freezes, trains, board meetings, and minimum rules for all stacks are in the operator's namespace. */}}
{{- with uniq $all }}
{{- include "stack.binding" (dict "root" $ "in" $.Values.operator.namespace "as" (printf "lockflight-stack-%s" $.Values.stack) "name" "lockflight-shared-rules" "subjects" .) }}
{{- /* This permits nothing. People may not list namespaces, so lockflight ui finds their stacks among their own rules. */}}
{{- $member := printf "lockflight-member-%s" $.Values.stack }}
{{- include "stack.role" (dict "root" $ "in" $.Values.operator.namespace "name" $member) }}
- apiGroups: [lockflight.dev]
  resources: [stacks]
  resourceNames: [{{ $.Values.stack | quote }}]
  verbs: [get]
{{- include "stack.binding" (dict "root" $ "in" $.Values.operator.namespace "name" $member "subjects" .) }}
{{- end }}
{{- end }}
