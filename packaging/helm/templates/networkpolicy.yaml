{{- /* With --reuse-values, a release from an earlier chart lacks these values. */ -}}
{{- $policy := .Values.networkPolicy | default dict -}}
{{- if dig "enabled" true $policy -}}
{{- $name := include "headwater.name" . -}}
{{- $services := include "headwater.servicePorts" . | fromJson -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote $name }}
  labels: {{- include "headwater.selector" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/instance: {{ quote $name }}}
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [headwater, headwater-services]}
  # Connectors, mirrors and tiered storage may call any host, so egress stays open.
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/instance: {{ quote $name }}}
            matchExpressions:
              - key: app.kubernetes.io/name
                operator: In
                values: [headwater, headwater-services, headwater-drain-check, headwater-provisioning]
    - ports:
        - port: 9092
        {{- if (.Values.mtls).caSecret }}
        - port: 9096
        {{- end }}
        {{- range $services }}
        - port: {{ . }}
        {{- end }}
      {{- with $policy.clients }}
      from: {{ toJson . }}
      {{- end }}
    {{- if .Values.external.type }}
    # These Services hide the client's address.
    - ports:
        - port: 9095
    {{- end }}
    {{- with $policy.metrics }}
    - from: {{ toJson . }}
      ports:
        - port: 9404
        {{- range $services }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
{{- end }}
