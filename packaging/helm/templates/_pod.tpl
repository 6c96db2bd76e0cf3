{{/* The parts that the pods of nodes and of separate services share. */}}

{{- define "headwater.pod" -}}
# The node would take variables such as KAFKA_PORT for settings.
enableServiceLinks: false
automountServiceAccountToken: false
terminationGracePeriodSeconds: 120
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end -}}

{{- define "headwater.restrictedImage" -}}
image: {{ include "headwater.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{/* The command line, acting as a node. The last entries are mounts, so a caller can add more. */}}
{{- define "headwater.hookContainer" -}}
{{ include "headwater.restrictedImage" . }}
env:
  - {name: HEADWATER_PROFILES, value: /etc/headwater/config/profiles.toml}
resources:
  requests: {cpu: 10m, memory: 128Mi}
  limits: {cpu: 500m, memory: 512Mi}
volumeMounts:
  - {name: config, mountPath: /etc/headwater/config, readOnly: true}
  - {name: tls, mountPath: /etc/headwater/tls, readOnly: true}
{{- end -}}

{{/* The last entries are mounts, so a caller can add more. */}}
{{- define "headwater.container" -}}
{{ include "headwater.restrictedImage" . }}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: tmp, mountPath: /tmp}
  - {name: config, mountPath: /etc/headwater/config, readOnly: true}
  - {name: tls, mountPath: /etc/headwater/tls, readOnly: true}
  - {name: admin, mountPath: /etc/headwater/admin, readOnly: true}
  {{- if include "headwater.sessionSecret" . }}
  - {name: session, mountPath: /etc/headwater/session, readOnly: true}
  {{- end }}
  {{- if (.Values.mtls).caSecret }}
  - {name: clients-ca, mountPath: /etc/headwater/clients, readOnly: true}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end -}}

{{- define "headwater.env" -}}
- name: POD
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
- {name: HEADWATER_PROFILES, value: /etc/headwater/config/profiles.toml}
{{- range .Values.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end -}}

{{/* Kubernetes removes a pod from its Services only while the pod stops, so requests still arrive for a moment. */}}
{{- define "headwater.preStop" -}}
lifecycle:
  preStop:
    exec: {command: [/headwater, node, idle, --for=5s]}
{{- end -}}

{{- define "headwater.volumes" -}}
- {name: tmp, emptyDir: {}}
- name: config
  configMap: {name: {{ include "headwater.configMap" . }}}
# With `items`, the pod's events name a key that the secret lacks.
- name: tls
  secret:
    secretName: {{ include "headwater.tlsSecret" . | quote }}
    defaultMode: 288 # 0440
    items:
      {{- range ternary (list "ca.crt" "tls.key" "tls.crt") (list "ca.crt" "tls-combined.pem") (empty (include "headwater.isCombined" .)) }}
      - {key: {{ . }}, path: {{ . }}}
      {{- end }}
- name: admin
  secret:
    secretName: {{ include "headwater.adminSecret" . | quote }}
    defaultMode: 288
    items:
      - {key: password, path: password}
{{- with include "headwater.sessionSecret" . }}
- name: session
  secret:
    secretName: {{ quote . }}
    defaultMode: 288
    items:
      - {key: keys, path: keys}
{{- end }}
{{- with (.Values.mtls).caSecret }}
- name: clients-ca
  secret:
    secretName: {{ quote . }}
    items:
      - {key: ca.crt, path: ca.crt}
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end -}}

{{/* Takes a pod or its template. */}}
{{- define "headwater.hasMaintenance" -}}
{{- range dig "spec" "initContainers" list . }}{{ if eq .name "maintenance" }}true{{ end }}{{ end -}}
{{- end -}}

{{/* Takes the running StatefulSet. Tells whether the user has turned its rolling updates off by hand. */}}
{{- define "headwater.isPatched" -}}
{{- $isInMaintenance := include "headwater.hasMaintenance" (dig "spec" "template" dict .) -}}
{{- if and (eq (dig "spec" "updateStrategy" "type" "" .) "OnDelete") (not $isInMaintenance) }}true{{ end -}}
{{- end -}}
