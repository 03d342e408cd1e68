{{- $directory := .Values.archive.directory }}
{{- if and (eq .Values.archive.kind "Directory") $directory.size }}
{{- $mode := $directory.accessMode | default "ReadWriteOnce" }}
{{- if and (gt (dig "replicas" 1 .Values.AsMap | int) 1) (ne $mode "ReadWriteMany") }}
{{- fail "replicas: the standby could not mount the archive on another node: set archive.directory.accessMode to ReadWriteMany for a new claim, or use archive.kind S3" }}
{{- end }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "lockflight.claimName" . | quote }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "lockflight.labels" . | nindent 4 }}
  annotations:
    # It has the only copy of old releases and audit records, so neither Helm, nor Argo CD, nor Flux may delete it.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  accessModes: [{{ $mode }}]
  {{- with $directory.storageClassName }}
  storageClassName: {{ . | quote }}
  {{- end }}
  resources:
    requests: {storage: {{ $directory.size | quote }}}
{{- end }}
