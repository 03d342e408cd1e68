{{- if .Values.database }}
{{- $known := (lookup "v1" "Secret" .Release.Namespace "db").data }}
apiVersion: v1
kind: Secret
metadata: {name: db}
data:
  password: {{ $known.password | default (randAlphaNum 24 | b64enc) }}
  schema: {{ b64enc .Chart.Version }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations: {helm.sh/hook: pre-upgrade}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: migrate
        image: {{ .Values.image }}
        envFrom: [{secretRef: {name: db}}]
{{- end }}
