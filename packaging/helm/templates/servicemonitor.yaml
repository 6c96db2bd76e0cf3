{{- if .Values.metrics.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "headwater.name" . | quote }}
  labels: {{ merge (include "headwater.selector" . | fromYaml) (.Values.metrics.serviceMonitor.labels | default dict) | toJson }}
spec:
  # The jobs are NAME and NAME-services. With another name than headwater, tell them to `headwater generate`.
  jobLabel: app.kubernetes.io/instance
  selector:
    matchLabels:
      {{- include "headwater.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: metrics
    {{- with $login := .Values.metrics.serviceMonitor.loginSecret }}
    {{- range $service, $_ := include "headwater.servicePorts" $ | fromJson }}
    - port: {{ $service }}
      scheme: https
      tlsConfig:
        serverName: {{ include "headwater.domain" $ }}
        ca:
          secret: {name: {{ include "headwater.tlsSecret" $ | quote }}, key: ca.crt}
      basicAuth:
        username: {name: {{ quote $login }}, key: username}
        password: {name: {{ quote $login }}, key: password}
      relabelings:
        - {targetLabel: job, replacement: {{ include "headwater.name" $ }}-services}
    {{- end }}
    {{- end }}
{{- end }}
