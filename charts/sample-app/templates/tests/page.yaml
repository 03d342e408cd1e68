apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  labels:
    app.kubernetes.io/name: sample-app-test
    app.kubernetes.io/instance: {{ .Release.Name }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    {{- if .Values.test.fail }}
    # The embedded cluster runs no containers. This annotation determines the result of the pod.
    lockflight.dev/kwok-fail: "true"
    {{- end }}
spec:
  {{- if .Values.test.fail }}
  restartPolicy: Never
  {{- else }}
  # A new Service refuses connections until its route has reached the node, so the request is repeated.
  restartPolicy: OnFailure
  activeDeadlineSeconds: 120
  {{- end }}
  {{- include "app.pod" . | nindent 2 }}
  containers:
  - name: page
    {{- include "app.container" . | nindent 4 }}
    {{- if .Values.test.fail }}
    command: ["false"]
    {{- else }}
    command: [wget, -q, -O, "-", "http://{{ .Release.Name }}/"]
    {{- end }}
