{{- if and (not .Values.secretsDigest.secretName) (include "lockflight.digestSecret" .) }}
{{- $name := include "lockflight.digestSecret" . }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "lockflight.labels" . | nindent 4 }}
  annotations:
    # Another key would void approvals of charts with secret values outside of Secrets, and could not restore backups.
    helm.sh/resource-policy: keep
data:
  {{- with .Values.secretsDigest.key }}
  {{- /* Not in the schema, whose message would print the key. */}}
  {{- if lt (len (trim .)) 32 }}{{ fail "secretsDigest.key is shorter than 32 bytes: give the saved key with --set-file" }}{{ end }}
  key: {{ trim . | b64enc }}
  {{- else }}
  key: {{ dig "data" "key" (randAlphaNum 48 | b64enc) ($existing | default dict) }}
  {{- end }}
{{- end }}
