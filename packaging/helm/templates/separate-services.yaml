{{- if include "headwater.isSeparate" . -}}
{{- $name := include "headwater.name" . -}}
{{- if gt (len $name) 43 }}{{ fail "separateServices needs a name of at most 43 characters: set nameOverride" }}{{ end -}}
{{- $selector := include "headwater.servicesSelector" . | fromYaml -}}
{{- $services := include "headwater.servicePorts" . | fromJson -}}
{{- $probed := ternary "registry" (keys $services | sortAlpha | first) (hasKey $services "registry") -}}
# The services forward requests to each other over TLS, so their pods need stable names. They keep their data in topics.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-services
  labels: {{- include "headwater.selector" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-services
  replicas: {{ dig "replicas" 2 .Values.separateServices }}
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge dict $selector (.Values.podLabels | default dict) | toJson }}
      annotations: {{ toJson (.Values.podAnnotations | default dict) }}
    spec:
      {{- include "headwater.pod" . | nindent 6 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {{ toJson $selector }}}}
      containers:
        - name: headwater
          command: [/headwater-platform]
          args:
            - --config=/etc/headwater/config/{{ $name }}-0.properties
            - --strict
            - --broker-hosts={{ include "headwater.servers" (list . "") }}
            - --set=services.host.name=$(POD).{{ include "headwater.servicesDomain" . }}
            {{- range prepend (.Values.without | default list) "broker" }}
            - --without={{ . }}
            {{- end }}
          env: {{- include "headwater.env" . | nindent 12 }}
          ports:
            {{- range $service, $port := $services }}
            - {name: {{ $service }}, containerPort: {{ $port }}}
            {{- end }}
          {{- include "headwater.preStop" . | nindent 10 }}
          # A probe can ask only one service. The others need the registry.
          readinessProbe:
            httpGet: {path: /readyz, port: {{ $probed }}, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: {{ $probed }}, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          resources: {{ toJson (.Values.separateServices.resources | default dict) }}
          {{- include "headwater.container" . | nindent 10 }}
        {{- range .Values.extraContainers }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- include "headwater.volumes" . | nindent 8 }}
{{- end }}
