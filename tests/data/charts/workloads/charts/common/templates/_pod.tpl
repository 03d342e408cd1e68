{{- define "common.pod" -}}
metadata:
  labels: {app: {{ .name }}}
spec:
  containers:
    - name: app
      image: {{ .image }}
      {{- with .ports }}
      ports: {{ toJson . }}
      {{- end }}
      {{- with .mounts }}
      volumeMounts: {{ toJson . }}
      {{- end }}
{{- end }}
