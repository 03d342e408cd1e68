{{- range $kind := until (int .Values.kinds) }}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: widget{{ $kind }}s.{{ $.Release.Name }}.bench.example
spec:
  group: {{ $.Release.Name }}.bench.example
  scope: Namespaced
  names:
    kind: Widget{{ $kind }}
    plural: widget{{ $kind }}s
  versions:
  {{- range $version := list "v1" "v1beta1" "v1alpha1" }}
  - name: {{ $version }}
    served: {{ eq $version "v1" }}
    storage: {{ eq $version "v1" }}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              {{- range $group := until (int $.Values.groups) }}
              group{{ $group }}:
                type: object
                properties:
                  {{- range $field := until (int $.Values.fields) }}
                  {{- /* No two descriptions are the same, so that sharing them saves nothing. */}}
                  {{- $id := printf "%s %d %s %d %d" $.Release.Name $kind $version $group $field | adler32sum }}
                  field{{ $field }}:
                    description: |-
                      Setting {{ $id }} of the widget. The controller reads it whenever the widget changes,
                      and reports the value that is in effect in the status of the widget.
                    type: string
                    maxLength: {{ add 64 $field }}
                  {{- end }}
              {{- end }}
  {{- end }}
{{- end }}
