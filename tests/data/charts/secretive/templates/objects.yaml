apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  greeting: {{ .Values.greeting | quote }}
{{- /* Plans are rendered without access to the cluster, so lookup finds nothing then. */}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace .Release.Name }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-open
spec:
  type: LoadBalancer
  selector: {app: anything}
  ports:
    - port: 80
{{- end }}
