{{- $name := include "headwater.name" . -}}
{{- $selector := include "headwater.selector" . | fromYaml -}}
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
    checksum/pods: {{ include "headwater.podChecksum" . | quote }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # The first start needs all three controllers. Nothing formats a volume: an empty node joins the others' cluster.
  podManagementPolicy: Parallel
  # This gives a node's services time to return before the next node stops.
  minReadySeconds: 10
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge dict $selector (.Values.podLabels | default dict) | toJson }}
      annotations: {{ merge $annotations (.Values.podAnnotations | default dict) | toJson }}
    spec:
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
      {{- if semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version }}
      {{- fail "spread=zones needs Kubernetes 1.35, which tells a pod its zone: use spread=machines" }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ toJson $selector }}
      {{- end }}
      containers:
        - name: headwater
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/headwater-platform]
          args:
            - --config=/etc/headwater/config/$(POD).properties
            - --strict
            # This reads the first user from KAFKA_CLIENT_*, so that the password is in no argument.
            - --env=kafka
            {{- range .Values.without }}
            - --without={{ . }}
            {{- end }}
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: KAFKA_CLIENT_USERS, value: {{ quote .Values.admin.user }}}
            - {name: KAFKA_CLIENT_PASSWORDS_FILE, value: /etc/headwater/admin/password}
            - {name: HEADWATER_PROFILES, value: /etc/headwater/config/profiles.toml}
            {{- if eq .Values.spread "zones" }}
            - name: HEADWATER_BROKER_RACK
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: clients, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: brokers, containerPort: 9094}
            {{- if .Values.external.type }}
            - {name: external, containerPort: 9095}
            {{- end }}
            - {name: metrics, containerPort: 9404}
            {{- range $service, $port := include "headwater.servicePorts" . | fromJson }}
            - {name: {{ $service }}, containerPort: {{ $port }}}
            {{- end }}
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
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/headwater/config, readOnly: true}
            - {name: tls, mountPath: /etc/headwater/tls, readOnly: true}
            - {name: admin, mountPath: /etc/headwater/admin, readOnly: true}
            {{- if include "headwater.sessionSecret" . }}
            - {name: session, mountPath: /etc/headwater/session, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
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
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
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
