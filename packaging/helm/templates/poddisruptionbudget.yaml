{{- $name := include "headwater.name" . -}}
{{- $selectors := dict $name "headwater.selector" -}}
{{- if include "headwater.isSeparate" . }}{{ $_ := set $selectors (printf "%s-services" $name) "headwater.servicesSelector" }}{{ end -}}
{{- range $budget, $selector := $selectors }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $budget }}
  labels: {{- include "headwater.selector" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include $selector $ | nindent 6 }}
{{- end }}
