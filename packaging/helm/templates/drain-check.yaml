{{- /*
Refuses to remove a broker that still has replicas. Only the cluster knows that, so a hook asks it. Helm runs the hook
before it changes anything, so the pod mounts the running settings and certificate.
*/ -}}
{{- $name := include "headwater.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $removed := untilStep (int .Values.replicas) (dig "spec" "replicas" 0 $set | int) 1 -}}
{{- if $removed -}}
{{- if lt (first $removed) 3 }}{{ fail "replicas: the first three nodes are the controllers, and cannot be removed" }}{{ end -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-drain-check
  labels: {{ merge (dict "app.kubernetes.io/name" "headwater-drain-check" "app.kubernetes.io/instance" $name) (.Values.podLabels | default dict) | toJson }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  restartPolicy: Never
  {{- include "headwater.pod" . | nindent 2 }}
  containers:
    - name: check
      command: [/headwater, cluster, drain, {{ join "," $removed | quote }}, --check]
      {{- include "headwater.hookContainer" . | nindent 6 }}
  volumes:
    {{- range $set.spec.template.spec.volumes }}
    {{- if has .name (list "config" "tls") }}
    - {{ toJson . }}
    {{- end }}
    {{- end }}
{{- end }}
