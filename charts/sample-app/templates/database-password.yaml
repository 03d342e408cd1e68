{{- with (.Values.database).password }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $.Release.Name }}-database
data:
  password: {{ b64enc . | quote }}
{{- end }}
