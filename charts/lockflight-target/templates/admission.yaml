{{- /* The same files as in manifests/policies, with the settings of this installation. */}}
{{- if .Values.admission.enabled }}
{{- $operator := printf "system:serviceaccount:%s:%s" .Release.Namespace .Values.serviceAccount.name }}
{{- $stamps := include "lockflight.stamps" . }}
{{- $writers := include "lockflight.writers" . }}
{{- $identities := include "lockflight.identities" . | fromJson }}
{{- range $path, $_ := .Files.Glob "files/policies/*.yaml" }}
{{- if or $stamps (not (hasPrefix "stamp" (base $path))) }}
{{- $text := $.Files.Get $path }}
{{- range $placeholder, $value := $identities }}{{ $text = replace $placeholder $value $text }}{{ end }}
---
{{ $text
  | replace "system:serviceaccount:lockflight-system:lockflight" $operator
  | replace "LOCKFLIGHT_GUARD_WRITERS" $writers
  | replace "LOCKFLIGHT_BREAK_GLASS_GROUP" $.Values.guard.breakGlass.group
  | replace "LOCKFLIGHT_BREAK_GLASS_LONGEST" $.Values.guard.breakGlass.longest
  | replace "LOCKFLIGHT_ROOT_NAMESPACE" $.Release.Namespace }}
{{- end }}
{{- end }}
{{- end }}
