{{- range $policy := list "before-hook-creation" "hook-succeeded" "before-hook-creation,hook-failed" "before-hook-creation,hook-succeeded" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-{{ $policy | replace "," "-" }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,post-upgrade
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: {{ $policy }}
data:
  random: {{ randAlphaNum 8 }}
{{- end }}
