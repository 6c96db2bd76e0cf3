{{- /*
The generated secrets must last as long as the volumes. So an upgrade reuses them, and an uninstall keeps them.
A tool that only renders the chart cannot look them up. They are immutable, so that it fails instead of replacing them.
*/ -}}
{{- $secrets := dict -}}

{{- if not .Values.admin.secret -}}
{{- $name := include "headwater.adminSecret" . -}}
{{- $_ := set $secrets $name ((lookup "v1" "Secret" .Release.Namespace $name).data | default (dict "password" (randAlphaNum 32 | b64enc))) -}}
{{- end -}}

{{- if and (include "headwater.sessionSecret" .) (not .Values.sessionSecret) -}}
{{- $name := include "headwater.sessionSecret" . -}}
{{- $_ := set $secrets $name ((lookup "v1" "Secret" .Release.Namespace $name).data | default (dict "keys" (randAlphaNum 48 | b64enc))) -}}
{{- end -}}

{{- if not .Values.tls.secret -}}
{{- $caName := printf "%s-ca" (include "headwater.name" .) -}}
{{- $ca := (lookup "v1" "Secret" .Release.Namespace $caName).data -}}
{{- if not $ca -}}
{{- $new := genCA $caName 3650 -}}
{{- $ca = dict "ca.crt" (b64enc $new.Cert) "ca.key" (b64enc $new.Key) -}}
{{- end -}}
{{- $name := include "headwater.tlsSecret" . -}}
{{- $tls := (lookup "v1" "Secret" .Release.Namespace $name).data -}}
{{- if not $tls -}}
{{- $addresses := list -}}
{{- $names := list -}}
{{- range splitList "," (include "headwater.hosts" .) -}}
{{- if regexMatch "^[0-9.]+$" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end -}}
{{- end -}}
{{- $node := genSignedCert "node" $addresses $names 3650 (buildCustomCert (get $ca "ca.crt") (get $ca "ca.key")) -}}
{{- $tls = dict "ca.crt" (get $ca "ca.crt") "tls-combined.pem" (print $node.Key $node.Cert | b64enc) -}}
{{- end -}}
{{- $_ := set (set $secrets $caName $ca) $name $tls -}}
{{- end -}}

{{- range $name, $data := $secrets }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote $name }}
  labels: {{- include "headwater.selector" $ | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
immutable: true
data: {{ toJson $data }}
{{- end }}
