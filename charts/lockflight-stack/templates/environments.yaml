{{- if not .Values.cluster }}
{{- range .Values.environments }}
---
apiVersion: lockflight.dev/v1alpha1
kind: Environment
metadata:
  name: {{ .name }}
  namespace: {{ $.Values.stack }}
  labels: {{- include "stack.labels" $ | nindent 4 }}
  annotations: {{- include "stack.kept" $ | nindent 4 }}
spec:
  tier: {{ .tier }}
  {{- /* Early versions of this chart left promotesFrom out. To add it later would void the approvals of the rules. */}}
  {{- $stored := dict }}
  {{- if $.Release.IsUpgrade }}{{ $stored = lookup "lockflight.dev/v1alpha1" "Environment" $.Values.stack .name }}{{ end }}
  {{- $approvedWithout := and (dig "status" "approvals" list $stored) (not (hasKey $stored.spec "promotesFrom")) }}
  {{- if not (or $approvedWithout (hasKey (.spec | default dict) "promotesFrom")) }}
  promotesFrom: {{ include "stack.before" (dict "tier" .tier "environments" $.Values.environments) }}
  {{- end }}
  {{- with include "stack.spec" (dict "root" $ "environment" .) | fromJson }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
