{{- define "pod" -}}
spec: {restartPolicy: Never, containers: [{name: main, image: {{ .Values.image | quote }}}]}
{{- end }}
