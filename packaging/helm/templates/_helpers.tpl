{{/* With --reuse-values, Helm leaves out the defaults of newer values. So each of those may be missing. */}}

{{/* The limit leaves room for the suffixes of Services, and for the label with a pod's revision. */}}
{{- define "headwater.name" -}}
{{- $name := .Values.nameOverride | default .Release.Name -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,49}$" $name) -}}
{{- fail "the name must begin with a letter, and have at most 50 letters, digits and hyphens: set nameOverride" -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* Selectors cannot change, so these labels hold no version. */}}
{{- define "headwater.selector" -}}
app.kubernetes.io/name: headwater
app.kubernetes.io/instance: {{ include "headwater.name" . | quote }}
{{- end -}}

{{/* The nodes' selector must not match the pods of separate services. */}}
{{- define "headwater.servicesSelector" -}}
app.kubernetes.io/name: headwater-services
app.kubernetes.io/instance: {{ include "headwater.name" . | quote }}
{{- end -}}

{{- define "headwater.isSeparate" -}}
{{- if and (.Values.separateServices).enabled (include "headwater.servicePorts" . | fromJson) }}true{{ end -}}
{{- end -}}

{{- define "headwater.image" -}}
{{- with .Values.image -}}
{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end -}}
{{- end -}}

{{/* Turns a name that ends in .svc into a full name. It may be empty. */}}
{{- define "headwater.suffix" -}}
{{- with .Values.clusterDomain }}.{{ . }}{{ end -}}
{{- end -}}

{{/* The name of the headless Service. It works with any cluster domain. */}}
{{- define "headwater.domain" -}}
{{ include "headwater.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* The same for separate services. */}}
{{- define "headwater.servicesDomain" -}}
{{ include "headwater.name" . }}-services.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* The controllers' hosts, each with a suffix such as a port. Takes the root and the suffix. */}}
{{- define "headwater.servers" -}}
{{- $root := first . -}}
{{- range $id := until (min 3 $root.Values.replicas | int) -}}
{{ if $id }},{{ end }}{{ include "headwater.name" $root }}-{{ $id }}.{{ include "headwater.domain" $root }}{{ last $ }}
{{- end -}}
{{- end -}}

{{/* The ports of the services that run, as JSON. */}}
{{- define "headwater.servicePorts" -}}
{{- $ports := dict "registry" 8081 "rest" 8082 "connect" 8083 "sql" 8088 "console" 9021 -}}
{{- range .Values.without }}{{ $_ := unset $ports . }}{{ end -}}
{{- toJson $ports -}}
{{- end -}}

{{/* The hosts of a generated certificate, separated by commas. localhost serves `kubectl port-forward`. */}}
{{- define "headwater.hosts" -}}
{{- $name := include "headwater.name" . -}}
{{- $hosts := list "localhost" "127.0.0.1" (printf "*.%s" (include "headwater.domain" .)) -}}
{{- range $service := list $name (printf "%s-nodes" $name) -}}
{{- $short := printf "%s.%s" $service $.Release.Namespace -}}
{{- $hosts = concat $hosts (list $service $short (printf "%s.svc" $short) (printf "%s.svc.cluster.local" $short)) -}}
{{- end -}}
{{- with include "headwater.suffix" . -}}
{{- $domain := print (include "headwater.domain" $) . -}}
{{- $hosts = concat $hosts (list $domain (printf "*.%s" $domain) (printf "%s.%s.svc%s" $name $.Release.Namespace .)) -}}
{{- end -}}
{{- if include "headwater.isSeparate" . }}{{ $hosts = append $hosts (printf "*.%s" (include "headwater.servicesDomain" .)) }}{{ end -}}
{{- range .Values.external.nodes }}{{ $hosts = append $hosts .host }}{{ end -}}
{{- concat $hosts .Values.tls.extraHosts | uniq | join "," -}}
{{- end -}}

{{/* Other hosts give a generated secret another name, which restarts the pods. */}}
{{- define "headwater.tlsSecret" -}}
{{- .Values.tls.secret | default (printf "%s-tls-%s" (include "headwater.name" .) (include "headwater.hosts" . | sha256sum | trunc 8)) -}}
{{- end -}}

{{- define "headwater.adminSecret" -}}
{{- .Values.admin.secret | default (printf "%s-admin" (include "headwater.name" .)) -}}
{{- end -}}

{{/* It may be empty. Users with an admin.secret may only render the chart, and then it cannot keep a generated key. */}}
{{- define "headwater.sessionSecret" -}}
{{- if not (has "console" (.Values.without | default list)) -}}
{{- .Values.sessionSecret | default (ternary (printf "%s-session" (include "headwater.name" .)) "" (empty .Values.admin.secret)) -}}
{{- end -}}
{{- end -}}

{{/* The ConfigMap's name changes with the settings, so only updated pods read them. More replicas keep the name. */}}
{{- define "headwater.configMap" -}}
{{ include "headwater.name" . }}-config-{{ concat (list (include "headwater.properties" (list . 0)) .Values.external.nodes) (.Values.racks | default list) | toJson | sha256sum | trunc 8 }}
{{- end -}}

{{/* An upgrade that keeps this checksum restarts no node. */}}
{{- define "headwater.podChecksum" -}}
{{- list .Chart.Version .Chart.AppVersion (include "headwater.configMap" .) (include "headwater.isSeparate" .) (omit .Values "replicas" "maintenance" "separateServices" "networkPolicy" "provisioning") | toJson | sha256sum -}}
{{- end -}}

{{/* A node's file. Takes the root and the node's id. */}}
{{- define "headwater.properties" -}}
{{- $root := first . -}}
{{- $id := last . -}}
{{- $values := $root.Values -}}
{{- $host := printf "%s-%d.%s" (include "headwater.name" $root) $id (include "headwater.domain" $root) -}}
{{- $isController := lt $id 3 -}}
{{- $listeners := list "CLIENTS://:9092" "BROKERS://:9094" -}}
{{- $protocols := "CLIENTS:SASL_SSL,EXTERNAL:SASL_SSL,BROKERS:SSL,CONTROLLER:SSL" -}}
{{- if $isController }}{{ $listeners = append $listeners "CONTROLLER://:9093" }}{{ end -}}
{{- if ($values.mtls).caSecret -}}
{{- $listeners = append $listeners "MTLS://:9096" -}}
{{- $protocols = print $protocols ",MTLS:SSL" -}}
{{- end -}}
{{- $advertised := join "," $listeners | replace "//" (printf "//%s" $host) -}}
{{- /* Only clients get full names. So old and new pods accept each other's certificates when the domain changes. */ -}}
{{- range list ":9092" ":9096" }}{{ $advertised = replace . (print (include "headwater.suffix" $root) .) $advertised }}{{ end -}}
{{- if $values.external.type -}}
{{- if ne (len $values.external.nodes) (int $values.replicas) -}}
{{- fail (printf "external.nodes needs one entry for each of the %d replicas" (int $values.replicas)) -}}
{{- end -}}
{{- $external := index $values.external.nodes $id -}}
{{- $listeners = append $listeners "EXTERNAL://:9095" -}}
{{- $advertised = printf "%s,EXTERNAL://%s:%d" $advertised $external.host ($external.port | default 9095 | int) -}}
{{- end -}}
{{- $subject := ternary "CN=node" $values.tls.subject (empty $values.tls.secret) -}}
{{- $superUsers := concat (list (printf "User:%s" $subject) (printf "User:%s" $values.admin.user)) ($values.superUsers | default list) -}}
{{- $everywhere := ternary "0.0.0.0" "[::]" (not $values.ipv6) -}}
{{- $own := dict
  "node.id" $id
  "process.roles" (ternary "broker,controller" "broker" $isController)
  "listeners" (join "," $listeners)
  "advertised.listeners" $advertised
  "listener.security.protocol.map" $protocols
  "listener.name.brokers.ssl.client.auth" "required"
  "listener.name.controller.ssl.client.auth" "required"
  "inter.broker.listener.name" "BROKERS"
  "controller.listener.names" "CONTROLLER"
  "controller.quorum.bootstrap.servers" (include "headwater.servers" (list $root ":9093"))
  "controller.quorum.auto.join.enable" $isController
  "log.dirs" "/data/logs"
  "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
  "super.users" (join ";" $superUsers)
  "metrics.listener" (printf "%s:9404" $everywhere)
  "metrics.remote.changes" false
  "services.host" $everywhere
  "config.providers" "dir,env"
  "config.providers.dir.class" "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
  "config.providers.env.class" "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
-}}
{{- $own = merge $own (include "headwater.stores" $root | fromYaml) -}}
{{- if ($values.mtls).caSecret -}}
{{- $_ := set $own "listener.name.mtls.ssl.client.auth" "required" -}}
{{- $_ := set $own "listener.name.mtls.ssl.truststore.location" "/etc/headwater/clients/ca.crt" -}}
{{- $_ := set $own "listener.name.mtls.ssl.truststore.type" "PEM" -}}
{{- /* The clients' authority must not be able to name the nodes, which are super users. */ -}}
{{- $rules := get ($values.config | default dict) "ssl.principal.mapping.rules" | default "DEFAULT" -}}
{{- $_ := set $own "listener.name.mtls.ssl.principal.mapping.rules" (printf "RULE:^%s$/ANONYMOUS/,%s" (regexQuoteMeta $subject | replace "/" "\\/") $rules) -}}
{{- end -}}
{{- with $values.racks -}}
{{- if ne (len .) (int $values.replicas) -}}
{{- fail (printf "racks needs one entry for each of the %d replicas" (int $values.replicas)) -}}
{{- end -}}
{{- $_ := set $own "broker.rack" (index . $id) -}}
{{- end -}}
{{- if include "headwater.sessionSecret" $root -}}
{{- $_ := set $own "console.session.keys.file" "/etc/headwater/session/keys" -}}
{{- end -}}
{{- range $key, $_ := $values.config -}}
{{- if or (hasKey $own $key) (has $key (list "broker.id" "controller.quorum.voters" "metadata.log.dir")) -}}
{{- fail (printf "config: remove %s, because the chart controls it" $key) -}}
{{- end -}}
{{- end -}}
{{- /* Schema validation needs the address of a separate registry. A registry in `config` wins. */ -}}
{{- $hasRegistry := hasKey (include "headwater.servicePorts" $root | fromJson) "registry" -}}
{{- if and (include "headwater.isSeparate" $root) $hasRegistry (not (hasKey ($values.config | default dict) "confluent.schema.registry.url")) -}}
{{- if not (include "headwater.isCombined" $root) -}}
{{- fail "separateServices: the brokers need tls.combined to log in at the registry for schema validation. Set it, or set confluent.schema.registry.url in config" -}}
{{- end -}}
{{- $_ := set $own "confluent.schema.registry.url" (printf "https://%s.%s.svc:8081" (include "headwater.name" $root) $root.Release.Namespace) -}}
{{- range $key, $value := include "headwater.stores" $root | fromYaml }}{{ $_ := set $own (print "confluent." $key) $value }}{{ end -}}
{{- end -}}
{{- /* JSON's escapes are valid in a properties file, and JSON writes large integers without an exponent. */ -}}
{{- range $settings := list $own $values.config -}}
{{- range $key, $value := $settings }}
{{ $key }}={{ toRawJson $value | trimPrefix "\"" | trimSuffix "\"" }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The settings for the node's key and authority, as YAML. */}}
{{- define "headwater.stores" -}}
ssl.truststore.type: PEM
ssl.truststore.location: /etc/headwater/tls/ca.crt
ssl.keystore.type: PEM
{{- if include "headwater.isCombined" . }}
ssl.keystore.location: /etc/headwater/tls/tls-combined.pem
{{- else }}
ssl.keystore.key: ${dir:/etc/headwater/tls:tls.key}
ssl.keystore.certificate.chain: ${dir:/etc/headwater/tls:tls.crt}
{{- end }}
{{- end -}}

{{- define "headwater.isCombined" -}}
{{- if or .Values.tls.combined (not .Values.tls.secret) }}true{{ end -}}
{{- end -}}
