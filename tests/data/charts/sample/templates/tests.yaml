apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    {{- if .Values.failTest }}
    lockflight.dev/kwok-fail: "true"
    {{- end }}
spec:
  restartPolicy: Never
  containers:
    - name: test
      image: {{ .Values.image }}
{{- if .Values.failHook }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-before
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    lockflight.dev/kwok-fail: "true"
spec:
  restartPolicy: Never
  containers:
    - name: migration
      image: {{ .Values.image }}
{{- end }}
{{- with .Values.failRemoval }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $.Release.Name }}-deregister
  annotations:
    helm.sh/hook: {{ . }}
    lockflight.dev/kwok-fail: "true"
spec:
  restartPolicy: Never
  containers:
    - name: deregister
      image: {{ $.Values.image }}
{{- end }}
