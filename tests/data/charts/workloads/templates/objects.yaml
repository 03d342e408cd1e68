apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  greeting: {{ .Values.greeting | quote }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  clusterIP: None
  selector: {app: {{ .Release.Name }}-db}
  ports:
    - port: 5432
---
{{- $mounts := list (dict "name" "data" "mountPath" "/data") }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-db
spec:
  serviceName: {{ .Release.Name }}
  selector: {matchLabels: {app: {{ .Release.Name }}-db}}
  template:
    {{- include "common.pod" (dict "name" (printf "%s-db" .Release.Name) "image" .Values.image "mounts" $mounts) | nindent 4 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: ""
        resources: {requests: {storage: 1Gi}}
---
{{- /* Both environments run on the same nodes. */}}
{{- $port := ternary 9100 9101 (hasSuffix "production" .Release.Namespace) }}
{{- $ports := list (dict "containerPort" 9100 "hostPort" $port) }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}-agent
spec:
  selector: {matchLabels: {app: {{ .Release.Name }}-agent}}
  template:
    {{- include "common.pod" (dict "name" (printf "%s-agent" .Release.Name) "image" .Values.image "ports" $ports) | nindent 4 }}
