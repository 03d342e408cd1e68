apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {}
  annotations: null
data:
  greeting: {{ .Values.greeting | quote }}
---
# Nothing but a comment: an empty document.
---

---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-kept
  annotations:
    helm.sh/resource-policy: keep
data:
  kept: "yes"
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  publishNotReadyAddresses: false
  type: ClusterIP
  selector: {app: {{ .Release.Name }}}
  ports:
    - port: 80
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-annotated
  annotations: {team: payments}
spec:
  publishNotReadyAddresses: false
  selector: {app: {{ .Release.Name }}}
  ports:
    - {port: 80, targetPort: 8080, protocol: TCP, name: ""}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  # The autoscaler below decides.
  replicas: 1
  paused: false
  minReadySeconds: 0
  selector: {matchLabels: {app: {{ .Release.Name }}}}
  template:
    metadata:
      labels: {app: {{ .Release.Name }}}
      creationTimestamp: null
    spec:
      hostNetwork: false
      nodeSelector: null
      tolerations: []
      volumes: null
      terminationGracePeriodSeconds: 30
      containers:
        - name: app
          image: {{ .Values.image }}
          stdin: false
          args: null
          env:
            - {name: EMPTY, value: ""}
            - name: GREETING
              value: {{ .Values.greeting | quote }}
          resources:
            requests: {cpu: 0.1, memory: 16Mi}
            limits: {cpu: "1000m", memory: "67108864"}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ .Release.Name }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ .Release.Name }}}
  minReplicas: 2
  maxReplicas: 3
  metrics:
    - type: Resource
      resource: {name: cpu, target: {type: Utilization, averageUtilization: 80}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  minAvailable: "50%"
  selector: {matchLabels: {app: {{ .Release.Name }}}}
