{{- $name := include "headwater.name" . -}}
{{- $selector := include "headwater.selector" . | fromYaml -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $isInMaintenance := (.Values.maintenance).enabled -}}
{{- $services := include "headwater.servicePorts" . | fromJson -}}
{{- $without := .Values.without | default list -}}
{{- if include "headwater.isSeparate" . -}}
{{- $without = concat $without (keys $services | sortAlpha) -}}
{{- $services = dict -}}
{{- end -}}
{{- $hasZoneAsRack := and (eq .Values.spread "zones") (not .Values.racks) -}}
{{- /* Maintenance updates no pod, so upgrade.yaml needs the checksum from before it. */ -}}
{{- $checksum := include "headwater.podChecksum" . -}}
{{- if $isInMaintenance -}}
{{- $checksum = dig "metadata" "annotations" "checksum/pods" $checksum $set -}}
{{- end -}}
{{- $annotations := dict -}}
{{- if .Values.metrics.annotations -}}
{{- $annotations = merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9404") -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | quote }}
  labels: {{ toJson $selector }}
  annotations:
    checksum/pods: {{ quote $checksum }}
    # upgrade.yaml detects `kubectl scale` by this.
    headwater/replicas: {{ int .Values.replicas | quote }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # The first start needs all three controllers. Nothing formats a volume: an empty node joins the others' cluster.
  podManagementPolicy: Parallel
  # This gives a node's services time to return before the next node stops.
  minReadySeconds: 10
  {{- if $isInMaintenance }}
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- else if not (or (include "headwater.isPatched" $set) (dig "spec" "updateStrategy" "rollingUpdate" "partition" 0 $set)) }}
  # This is the default. Maintenance must remove it, and server-side apply removes only fields that the chart has set.
  updateStrategy: {rollingUpdate: {partition: 0}}
  {{- end }}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge dict $selector (.Values.podLabels | default dict) | toJson }}
      annotations: {{ merge $annotations (.Values.podAnnotations | default dict) | toJson }}
    spec:
      {{- include "headwater.pod" . | nindent 6 }}
      {{- $machine := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread "preferred" }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {{ toJson $machine }}}
          {{- else }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $machine }}
          {{- end }}
      {{- if eq .Values.spread "zones" }}
      {{- if and $hasZoneAsRack (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) }}
      {{- fail "spread=zones needs Kubernetes 1.35, which tells a pod its zone: set racks, or use spread=machines" }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ toJson $selector }}
      {{- end }}
      {{- if $isInMaintenance }}
      initContainers:
        - name: maintenance
          command: [/headwater, node, idle, --while-exists=/etc/headwater/maintenance/$(POD)]
          env: {{- include "headwater.env" . | nindent 12 }}
          resources: {{ toJson .Values.resources }}
          {{- include "headwater.container" . | nindent 10 }}
            - {name: maintenance, mountPath: /etc/headwater/maintenance, readOnly: true}
      {{- end }}
      containers:
        - name: headwater
          command: [/headwater-platform]
          args:
            - --config=/etc/headwater/config/$(POD).properties
            - --strict
            # This reads the first user from KAFKA_CLIENT_*, so that the password is in no argument.
            - --env=kafka
            {{- range $without }}
            - --without={{ . }}
            {{- end }}
          env:
            - {name: KAFKA_CLIENT_USERS, value: {{ quote .Values.admin.user }}}
            - {name: KAFKA_CLIENT_PASSWORDS_FILE, value: /etc/headwater/admin/password}
            {{- if $hasZoneAsRack }}
            - name: HEADWATER_BROKER_RACK
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
            {{- include "headwater.env" . | nindent 12 }}
          ports:
            - {name: clients, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: brokers, containerPort: 9094}
            {{- if .Values.external.type }}
            - {name: external, containerPort: 9095}
            {{- end }}
            {{- if (.Values.mtls).caSecret }}
            - {name: mtls, containerPort: 9096}
            {{- end }}
            - {name: metrics, containerPort: 9404}
            {{- range $service, $port := $services }}
            - {name: {{ $service }}, containerPort: {{ $port }}}
            {{- end }}
          {{- include "headwater.preStop" . | nindent 10 }}
          # Both probes ask only the broker, so a failed service neither restarts it nor blocks an update.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          # A node that waits for the others or catches up is alive.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          resources: {{ toJson .Values.resources }}
          {{- include "headwater.container" . | nindent 10 }}
        {{- range .Values.extraContainers }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        {{- include "headwater.volumes" . | nindent 8 }}
        {{- if $isInMaintenance }}
        - name: maintenance
          configMap: {name: {{ $name }}-maintenance}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
