{{- define "app.restricted" -}}
allowPrivilegeEscalation: false
capabilities: {drop: [ALL]}
runAsNonRoot: true
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- /* A container that runs a function of app.py. */}}
{{- define "app.container" -}}
{{- $ := .root -}}
name: {{ first .call }}
image: {{ $.Values.image | quote }}
command: {{ concat (list "python" "-c" ($.Files.Get "app.py")) .call | toJson }}
securityContext: {{- include "app.restricted" $ | nindent 2 }}
resources: {requests: {cpu: 50m}}
env:
- {name: VERSION, value: {{ $.Chart.Version | quote }}}
- {name: CRASHES, value: {{ $.Values.crashes | quote }}}
- {name: MIGRATION, value: {{ $.Values.migration | quote }}}
- {name: DATABASE, value: database}
- {name: PASSWORD, valueFrom: {secretKeyRef: {name: database, key: password}}}
{{- end }}
