{{- /*
Creates topics, users and ACLs after each install and upgrade. The image has no shell, so each command is a container,
and init containers run in order. Each command can be repeated. In maintenance the cluster may be unable to answer.
*/ -}}
{{- $name := include "headwater.name" . -}}
{{- $wanted := .Values.provisioning | default dict -}}
{{- $commands := list -}}
{{- range $topic := $wanted.topics -}}
{{- $create := list "topic" "create" "--if-not-exists" -}}
{{- with .partitions }}{{ $create = append $create (printf "--partitions=%d" (int .)) }}{{ end -}}
{{- with .replicationFactor }}{{ $create = append $create (printf "--replication-factor=%d" (int .)) }}{{ end -}}
{{- $alter := list "config" "alter" (print "--topic=" .name) -}}
{{- range $key, $value := .config -}}
{{- $setting := printf "%s=%s" $key (ternary $value (toJson $value) (kindIs "string" $value)) -}}
{{- $create = append $create (print "--config=" $setting) -}}
{{- $alter = append $alter (print "--set=" $setting) -}}
{{- end -}}
{{- $commands = append $commands (concat $create (list "--" .name)) -}}
{{- if .config }}{{ $commands = append $commands $alter }}{{ end -}}
{{- end -}}
{{- range $index, $user := $wanted.users -}}
{{- $commands = append $commands (list "user" "set" (printf "--password-file=/etc/headwater/users/%d" $index) "--" .name) -}}
{{- end -}}
{{- range $wanted.acls -}}
{{- $add := compact (list "acl" "add" (ternary "" "--prefix" (not .prefix)) (ternary "" "--deny" (not .deny))) -}}
{{- range .hosts }}{{ $add = append $add (print "--host=" .) }}{{ end -}}
{{- $commands = append $commands (concat $add (compact (list "--" .principal (join "," .operations) .type .name))) -}}
{{- end -}}

{{- if and $commands (not (.Values.maintenance).enabled) -}}
{{- /* New topics need all brokers. An upgrade must not wait for health, because it may have removed a broker. */ -}}
{{- if .Release.IsInstall }}{{ $commands = prepend $commands (list "cluster" "health" "--brokers-only" "--wait") }}{{ end -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-provisioning
  labels: {{- include "headwater.selector" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # A rollout runs at the same time, and can interrupt a command.
  backoffLimit: 2
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/name" "headwater-provisioning" "app.kubernetes.io/instance" $name) (.Values.podLabels | default dict) | toJson }}
      annotations: {{ toJson (.Values.podAnnotations | default dict) }}
    spec:
      restartPolicy: Never
      {{- include "headwater.pod" . | nindent 6 }}
      initContainers:
      {{- range $index, $command := $commands }}
      {{- if eq (add1 $index) (len $commands) }}
      containers:
      {{- end }}
        - name: {{ first $command }}-{{ $index }}
          command: {{ concat (list "/headwater" "--timeout=4m") $command | toJson }}
          {{- include "headwater.hookContainer" $ | nindent 10 }}
            {{- if eq (first $command) "user" }}
            - {name: users, mountPath: /etc/headwater/users, readOnly: true}
            {{- end }}
      {{- end }}
      volumes:
        {{- range include "headwater.volumes" . | fromYamlArray }}
        {{- if has .name (list "config" "tls") }}
        - {{ toJson . }}
        {{- end }}
        {{- end }}
        {{- with $wanted.users }}
        - name: users
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- range $index, $user := . }}
              - secret: {name: {{ quote .secret }}, items: [{key: password, path: {{ quote $index }}}]}
              {{- end }}
        {{- end }}
{{- end }}
