apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: {{ .Release.Name }}-of-a-list}
    data: {one: "1"}
  - apiVersion: autoscaling/v1
    kind: HorizontalPodAutoscaler
    metadata: {name: {{ .Release.Name }}-older-version}
    spec:
      scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: nobody}
      maxReplicas: 3
      targetCPUUtilizationPercentage: 80
