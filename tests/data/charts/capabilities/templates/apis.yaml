apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  apis: {{ .Capabilities.APIVersions | sortAlpha | join " " | quote }}
