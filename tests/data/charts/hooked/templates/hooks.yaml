apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations: {helm.sh/hook: "pre-install,pre-upgrade"}
spec:
  backoffLimit: 0
  template:
    metadata: {annotations: {{ toJson .Values.migration }}}
    {{ include "pod" . }}
{{- range $kind := list "Secret" "ServiceAccount" }}
---
apiVersion: v1
kind: {{ $kind }}
metadata:
  name: migrator
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
---
apiVersion: v1
kind: Pod
metadata:
  generateName: warm-up-
  annotations: {helm.sh/hook: "post-install,post-upgrade", helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
{{ include "pod" . }}
{{- range $event := list "pre-rollback" "post-rollback" "pre-delete" "post-delete" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $event }}
  annotations: {helm.sh/hook: {{ $event }}}
{{- end }}
{{- if .Values.preSync }}
---
apiVersion: batch/v1
kind: Job
metadata:
  generateName: pre-sync-
  annotations: {argocd.argoproj.io/hook: PreSync, argocd.argoproj.io/sync-wave: "1"}
spec:
  template:
    metadata: {annotations: {{ toJson .Values.preSyncPod }}}
    {{ include "pod" . }}
{{- end }}
