apiVersion: apps/v1
kind: Deployment
metadata: {name: "{{ .Release.Name }}"}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {app: "{{ .Release.Name }}"}
  template:
    metadata:
      labels: {app: "{{ .Release.Name }}"}
    spec:
      containers:
      - name: app
        image: {{ .Values.image }}
        env:
        - {name: TEXT, value: "{{ .Values.text }}"}
        - {name: REGION, value: "{{ .Values.region }}"}
{{- with .Values.password }}
---
apiVersion: v1
kind: Secret
metadata: {name: "{{ $.Release.Name }}"}
data: {password: "{{ b64enc . }}"}
{{- end }}
{{- with .Values.migration }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-migration
  annotations: {helm.sh/hook: "pre-install,pre-upgrade"}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
      - {name: migration, image: "{{ $.Values.image }}", args: ["{{ . }}"]}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-test
  annotations: {helm.sh/hook: test}
