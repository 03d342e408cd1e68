apiVersion: apps/v1
kind: Deployment
metadata:
  name: api
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {app: api}
  template:
    metadata:
      labels: {app: api}
    spec:
      containers:
      - {{ include "app.container" (dict "root" . "call" (list "serve")) | indent 8 | trim }}
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 2, timeoutSeconds: 20}
---
apiVersion: v1
kind: Service
metadata:
  name: api
spec:
  selector: {app: api}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: report
spec:
  schedule: 0 0 29 2 *
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
          - {{ include "app.container" (dict "root" . "call" (list "report")) | indent 12 | trim }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations:
    helm.sh/hook: post-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-failed
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 15
      {{- if .Values.proxy }}
      initContainers:
      - {{ include "app.container" (dict "root" . "call" (list "proxy")) | indent 8 | trim }}
        restartPolicy: Always
      {{- end }}
      containers:
      - {{ include "app.container" (dict "root" . "call" (list "migrate")) | indent 8 | trim }}
---
apiVersion: v1
kind: Pod
metadata:
  name: smoke
  annotations: {helm.sh/hook: test}
spec:
  restartPolicy: Never
  containers:
  - {{ include "app.container" (dict "root" . "call" (list "get" "http://api/")) | indent 4 | trim }}
