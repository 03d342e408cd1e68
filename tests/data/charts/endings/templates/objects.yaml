{{- define "endings.pod" }}
securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
containers:
- name: main
  image: {{ .Values.image }}
  command: [run, {{ .Values.edition | quote }}]
  securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
{{- end }}
{{- $fails := ternary .Values.fails "" (eq .Chart.Name "app") }}
{{- $labels := dict "app" .Release.Name "edition" (ternary (toString .Values.edition) "any" .Values.immutable) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
immutable: {{ .Values.immutable }}
data:
  edition: {{ .Values.edition | quote }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations: {lockflight.dev/kwok-never-ready: {{ eq $fails "rollout" | quote }}}
    spec: {{- include "endings.pod" . | indent 6 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-hook
  annotations: {helm.sh/hook: "pre-install,pre-upgrade", helm.sh/hook-weight: "-1"}
data:
  edition: {{ .Values.edition | quote }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-migration
  annotations: {helm.sh/hook: "pre-install,pre-upgrade"}
spec:
  backoffLimit: 0
  template:
    metadata:
      annotations: {lockflight.dev/kwok-fail: {{ eq $fails "pre-upgrade" | quote }}}
    spec:
      restartPolicy: Never
      {{- include "endings.pod" . | indent 6 }}
{{- range $event := without (list "test" $fails | uniq) "" "rollout" "pre-upgrade" }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $.Release.Name }}-{{ $event }}
  annotations: {helm.sh/hook: {{ $event }}, lockflight.dev/kwok-fail: {{ eq $fails $event | quote }}}
spec:
  restartPolicy: Never
  {{- include "endings.pod" $ | indent 2 }}
{{- end }}
