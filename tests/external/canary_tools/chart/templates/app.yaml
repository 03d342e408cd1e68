{{- define "pods" }}
selector:
  matchLabels: {app: web}
template:
  metadata:
    labels: {app: web}
  spec:
    containers:
    - name: web
      image: {{ .Values.image }}
      ports: [{name: http, containerPort: 8080}]
      envFrom: [{configMapRef: {name: web}}]
{{- end }}
{{- $query := printf "max(error_rate{version=%q})" .Chart.Version -}}
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {VERSION: {{ .Chart.Version }}}
{{- if not (has .Values.kind (list "Rollout" "BlueGreen")) }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec: {{- include "pods" . | nindent 2 }}
{{- end }}
{{- if eq .Values.kind "Flagger" }}
---
apiVersion: flagger.app/v1beta1
kind: MetricTemplate
metadata: {name: errors}
spec:
  provider: {type: prometheus, address: {{ .Values.prometheus }}}
  query: {{ quote $query }}
---
apiVersion: flagger.app/v1beta1
kind: Canary
metadata: {name: web}
spec:
  provider: istio
  revertOnDeletion: true
  targetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  service: {port: 80, targetPort: http}
  analysis:
    interval: 10s
    threshold: 1
    stepWeight: 1
    maxWeight: {{ .Values.steps }}
    metrics: [{name: errors, templateRef: {name: errors}, thresholdRange: {max: 0.01}}]
    {{- if .Values.closedGate }}
    webhooks: [{name: ops, type: confirm-rollout, url: {{ .Values.prometheus }}/gate/check}]
    {{- end }}
{{- else }}
{{- range list "stable" "canary" }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ . }}, annotations: {kustomize.toolkit.fluxcd.io/ssa: IfNotPresent}}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: http}]
{{- end }}
---
apiVersion: networking.istio.io/v1alpha3
kind: VirtualService
metadata: {name: web, annotations: {kustomize.toolkit.fluxcd.io/ssa: IfNotPresent}}
spec:
  hosts: [stable]
  http:
  - name: main
    route:
    - {destination: {host: stable}, weight: 100}
    - {destination: {host: canary}, weight: 0}
---
apiVersion: argoproj.io/v1alpha1
kind: AnalysisTemplate
metadata: {name: errors}
spec:
  metrics:
  - name: errors
    interval: 1s
    count: 2
    successCondition: result[0] < 0.01
    provider:
      prometheus: {address: {{ .Values.prometheus }}, query: {{ quote $query }}}
---
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web}
spec:
  replicas: 4
  {{- if ne .Values.kind "WorkloadRef" }}
  {{- include "pods" . | nindent 2 }}
  {{- else }}
  selector:
    matchLabels: {app: web}
  workloadRef: {apiVersion: apps/v1, kind: Deployment, name: web, scaleDown: onsuccess}
  {{- end }}
  strategy:
    {{- if eq .Values.kind "BlueGreen" }}
    blueGreen: {activeService: stable, previewService: canary, autoPromotionEnabled: false}
    {{- else }}
    canary:
      stableService: stable
      canaryService: canary
      {{- if eq .Values.kind "Rollout" }}
      canaryMetadata: {labels: {role: canary}}
      trafficRouting:
        istio: {virtualService: {name: web, routes: [main]}}
      {{- end }}
      steps:
      - setWeight: 25
      - analysis: {templates: [{templateName: errors}]}
      {{- range .Values.laterSteps }}
      - {{ toJson . }}
      {{- end }}
    {{- end }}
{{- end }}
