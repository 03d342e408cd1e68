{{- $known := (lookup "v1" "Secret" .Release.Namespace "db").data }}
{{- $password := $known.password | default (randAlphaNum 24 | b64enc) }}
apiVersion: v1
kind: Secret
metadata: {name: db}
data: {password: {{ $password }}}
{{- if ne .Values.token "none" }}
---
apiVersion: v1
kind: Secret
metadata: {name: token}
{{- with .Values.token }}
data: {token: {{ b64enc . }}}
{{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
  annotations: {revision: {{ .Release.Revision | quote }}}
spec:
  selector: {matchLabels: {app: hooked}}
  template:
    metadata:
      labels: {app: hooked}
      annotations: {checksum/secret: {{ print $password .Values.token | sha256sum | quote }}}
    spec: {containers: [{name: app, image: {{ .Values.image | quote }}}]}
{{- if .Values.copy }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: copy}
data: {a: {{ ((lookup "v1" "Secret" .Release.Namespace "theirs").data).a | default (randAlphaNum 24) | quote }}}
{{- end }}
{{- if .Values.oddities }}
---
apiVersion: batch/v1
kind: Job
metadata: {name: once}
spec:
  ttlSecondsAfterFinished: 1
  template:
    {{ include "pod" . }}
---
apiVersion: v1
kind: ConfigMap
metadata: {generateName: note-}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: odd}
data: {text: "a\u0085b"}
{{- end }}
