apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  template:
    metadata:
      labels: {app: {{ .Release.Name }}}
    spec:
      containers:
      - name: serve
        image: {{ .Values.image.repository }}:{{ .Values.image.tag }}
        command: {{ list "python" "-c" (.Files.Get "serve.py") | toJson }}
        env:
        - {name: ANSWER, value: "{{ .Values.image.tag }}@{{ .Values.database }}"}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          runAsNonRoot: true
          seccompProfile: {type: RuntimeDefault}
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 2, timeoutSeconds: 20}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  selector: {app: {{ .Release.Name }}}
  ports: [{port: 80, targetPort: 8080}]
