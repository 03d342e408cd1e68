{{- define "immutable.pod" }}
securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
containers:
- name: main
  image: {{ .Values.image }}
  securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
spec:
  serviceName: db
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
  selector:
    matchLabels: {app: db}
  template:
    metadata:
      labels: {app: db}
    spec: {{- include "immutable.pod" . | indent 6 }}
  volumeClaimTemplates:
  {{- range (ternary (list "data" "logs") (list "data") (not (empty .Values.logs))) }}
  - metadata: {name: {{ . }}}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: {{ $.Values.size }}}}
  {{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  selector:
    matchLabels: {app: web, tier: {{ .Values.tier }}}
  template:
    metadata:
      labels: {app: web, tier: {{ .Values.tier }}}
    spec: {{- include "immutable.pod" . | indent 6 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: seed
spec:
  template:
    metadata:
      labels: {edition: {{ .Values.edition }}}
    spec:
      restartPolicy: Never
      {{- include "immutable.pod" . | indent 6 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: settings
immutable: true
data:
  edition: {{ .Values.edition }}
---
apiVersion: v1
kind: Secret
metadata:
  name: login
immutable: true
data:
  edition: {{ .Values.edition | b64enc }}
  password: {{ dig "data" "password" (randAlphaNum 16 | b64enc) (lookup "v1" "Secret" .Release.Namespace "login") }}
{{- if .Values.broken }}
---
# The API server refuses it, once everything else is running.
apiVersion: v1
kind: ConfigMap
metadata:
  name: broken
  annotations: {helm.sh/hook: post-upgrade}
data:
  "not a key": x
{{- end }}
