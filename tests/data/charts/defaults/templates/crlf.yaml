apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-crlf
data:
  text: |
    one
    two
