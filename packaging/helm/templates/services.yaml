{{- $name := include "headwater.name" . -}}
{{- $services := include "headwater.servicePorts" . | fromJson -}}
{{- $isSeparate := include "headwater.isSeparate" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "headwater.selector" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  # The nodes must find each other before they are ready, and a node that is not ready may still lead partitions.
  publishNotReadyAddresses: true
  selector: {{- include "headwater.selector" . | nindent 4 }}
  ports:
    - {name: clients, port: 9092}
    - {name: controller, port: 9093}
    - {name: brokers, port: 9094}
    {{- if (.Values.mtls).caSecret }}
    - {name: mtls, port: 9096}
    {{- end }}
    - {name: metrics, port: 9404}
{{- if $isSeparate }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-services
  # The ServiceMonitor selects these labels.
  labels:
    {{- include "headwater.selector" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "headwater.servicesSelector" . | nindent 4 }}
  ports:
{{- end }}
    {{- range $service, $port := $services }}
    - {name: {{ $service }}, port: {{ $port }}}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name | quote }}
  labels: {{- include "headwater.selector" . | nindent 4 }}
spec:
  selector: {{- include (ternary "headwater.selector" "headwater.servicesSelector" (empty $isSeparate)) . | nindent 4 }}
  # A consumer of the REST proxy lives on one node. So does a login at a console without a session key, for 8 hours.
  sessionAffinity: ClientIP
  sessionAffinityConfig:
    clientIP: {timeoutSeconds: 28800}
  ports:
    {{- if not $isSeparate }}
    - {name: clients, port: 9092}
    {{- end }}
    {{- range $service, $port := $services }}
    - {name: {{ $service }}, port: {{ $port }}, appProtocol: https}
    {{- end }}
{{- if .Values.external.type }}
{{- $isNodePort := eq .Values.external.type "NodePort" }}
{{- $seen := list }}
{{- range $id, $node := .Values.external.nodes }}
{{- if and $isNodePort (not $node.port) }}{{ fail "external.nodes: each entry needs a port for a NodePort" }}{{ end }}
{{- $port := $node.port | default 9095 | int }}
{{- $address := printf "%s:%d" (ternary "" $node.host $isNodePort) $port }}
{{- if has $address $seen }}{{ fail (printf "external.nodes: two nodes have the address %s" $address) }}{{ end }}
{{- $seen = append $seen $address }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-external
  labels: {{- include "headwater.selector" $ | nindent 4 }}
  annotations: {{ merge dict ($node.annotations | default dict) $.Values.external.annotations | toJson }}
spec:
  type: {{ $.Values.external.type }}
  publishNotReadyAddresses: true
  selector:
    {{- include "headwater.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - name: external
      targetPort: 9095
      {{- if $isNodePort }}
      port: 9095
      nodePort: {{ $port }}
      {{- else }}
      port: {{ $port }}
      {{- end }}
{{- end }}
{{- end }}
