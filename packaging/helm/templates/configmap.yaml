{{- $name := include "headwater.name" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "headwater.configMap" . }}
  labels: {{- include "headwater.selector" . | nindent 4 }}
  annotations:
    # Argo CD then keeps it until all pods use its successor. For Helm, upgrade.yaml does that.
    argocd.argoproj.io/sync-options: PruneLast=true
data:
  {{- range $id := until (int .Values.replicas) }}
  {{ $name }}-{{ $id }}.properties: {{ include "headwater.properties" (list $ $id) | trim | printf "%s\n" | toJson }}
  {{- end }}
  # With this profile, the command line in a pod acts as the node.
  profiles.toml: |
    current = "node"

    [profiles.node]
    bootstrap-server = "{{ include "headwater.servers" (list . ":9094") }}"
    {{- range $service, $port := pick (include "headwater.servicePorts" . | fromJson) "registry" "connect" "sql" }}
    {{ $service }} = "https://{{ $name }}.{{ $.Release.Namespace }}.svc:{{ $port }}"
    {{- end }}

    [profiles.node.settings]
    "security.protocol" = "SSL"
    {{- /* The registry does not get the stores by itself, because its host is no broker's. Without a registry, each command would warn of them. */}}
    {{- range $prefix := ternary (list "") (list "" "schema.registry.") (has "registry" (.Values.without | default list)) }}
    "{{ $prefix }}ssl.truststore.type" = "PEM"
    "{{ $prefix }}ssl.truststore.location" = "/etc/headwater/tls/ca.crt"
    {{- if include "headwater.isCombined" $ }}
    "{{ $prefix }}ssl.keystore.type" = "PEM"
    "{{ $prefix }}ssl.keystore.location" = "/etc/headwater/tls/tls-combined.pem"
    {{- else }}
    "{{ $prefix }}ssl.key.location" = "/etc/headwater/tls/tls.key"
    "{{ $prefix }}ssl.certificate.location" = "/etc/headwater/tls/tls.crt"
    {{- end }}
    {{- end }}
---
# The name is fixed, so that a stopped node notices when its key is gone.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-maintenance
  labels: {{- include "headwater.selector" . | nindent 4 }}
{{- $stopped := dict }}
{{- range (.Values.maintenance).stopped }}
{{- if not $.Values.maintenance.enabled }}{{ fail "maintenance.stopped needs maintenance.enabled" }}{{ end }}
{{- if ge (int .) (int $.Values.replicas) }}{{ fail (printf "maintenance.stopped: there is no node %d" (int .)) }}{{ end }}
{{- $_ := set $stopped (printf "%s-%d" $name (int .)) "stopped" }}
{{- end }}
{{- with $stopped }}
data: {{ toJson . }}
{{- end }}
