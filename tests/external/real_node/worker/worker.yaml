# Is ready for a while. Then it either stops listening, or writes more than its volume may hold.
apiVersion: apps/v1
kind: {{ .Values.kind }}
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
      - name: work
        image: {{ .Values.image | quote }}
        command:
        - python
        - -c
        - |
          import os, pathlib, signal, socket, threading
          signal.signal(signal.SIGTERM, lambda *_: os._exit({{ .Values.exitCode }}))
          listener = socket.create_server(("", 8080), backlog=4000)
          threading.Event().wait(50)
          {{- if .Values.fills }}
          pathlib.Path("/scratch/log").write_bytes(b"x" * 3_000_000)
          {{- else }}
          listener.close()
          {{- end }}
          signal.pause()
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          runAsNonRoot: true
          seccompProfile: {type: RuntimeDefault}
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2, timeoutSeconds: 20}
        volumeMounts: [{name: scratch, mountPath: /scratch}]
      volumes: [{name: scratch, emptyDir: {sizeLimit: 1Mi}}]
