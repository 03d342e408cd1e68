{{- range $dashboard := until (int .Values.dashboards) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-dashboard-{{ $dashboard }}
data:
  dashboard.json: |
    {"title": {{ toJson $.Values.message }}, "panels": [
    {{- range $panel := until 150 }}
      {{ if $panel }},{{ end }}{"id": {{ $panel }}, "type": "timeseries", "query": "sum(rate(widget_{{ $dashboard }}_{{ $panel }}_total[5m]))"}
    {{- end }}
    ]}
{{- end }}
