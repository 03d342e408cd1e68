{{- $known := (lookup "v1" "Secret" .Release.Namespace .Release.Name).data }}
{{- if and .Release.IsUpgrade (not $known) }}
{{- fail "provide your current password when upgrading" }}
{{- end }}
{{- if and .Release.IsUpgrade .Values.needsLicense (not (lookup "v1" "ConfigMap" .Release.Namespace "license")) }}
{{- fail "the license is missing" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}
stringData:
  password: {{ if $known }}{{ $known.password | b64dec | quote }}{{ else }}{{ randAlphaNum 24 | quote }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  version: {{ .Chart.Version | quote }}
{{- if and .Release.IsUpgrade .Values.migrate }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-migration
  annotations:
    helm.sh/hook: pre-upgrade
{{- end }}
