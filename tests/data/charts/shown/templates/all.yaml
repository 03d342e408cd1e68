{{- $known := (lookup "v1" "Secret" .Release.Namespace "login").data }}
apiVersion: v1
kind: Secret
metadata: {name: login}
data:
  password: {{ .Values.password | b64enc }}
  {{- if .Values.generate }}
  token: {{ if and $known $known.token }}{{ $known.token }}{{ else }}{{ randAlphaNum 24 | b64enc }}{{ end }}
  {{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data:
  greeting: {{ .Values.greeting | quote }}
  {{- range $name, $value := .Values.settings }}
  {{ $name }}: {{ $value | quote }}
  {{- end }}
  {{- if .Values.random }}
  nonce: {{ randAlphaNum 12 | quote }}
  {{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  replicas: {{ .Values.replicas | default 1 }}
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec:
      containers:
      - name: app
        image: registry.example/app@sha256:{{ .Values.greeting | sha256sum }}
        args: [--chart={{ .Chart.Version }}]
{{- if .Values.exposed }}
---
apiVersion: v1
kind: Service
metadata: {name: app}
spec: {ports: [{port: 80}]}
{{- end }}
{{- if .Values.fails }}
---
# The API server refuses it, after Helm has applied the objects above.
apiVersion: v1
kind: ConfigMap
metadata:
  name: Not_A_Name
  annotations: {helm.sh/hook: post-upgrade}
{{- end }}
