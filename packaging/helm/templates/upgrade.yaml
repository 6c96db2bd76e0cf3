{{- /*
Protects the running pods in an upgrade. This is no hook, because a hook's pod would need the image and the settings
that the upgrade may have to repair.

Kubernetes restarts the pods from the highest number down, and ignores a lower pod that is not ready. So a rollout is
safe only if it reaches every pod that is down before it stops a ready one.
*/ -}}
{{- $name := include "headwater.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- /* Pods from `kubectl scale` have no file. Without this, the upgrade would fail with a conflict or in the drain check. */ -}}
{{- $running := dig "spec" "replicas" 0 $set | int -}}
{{- $configured := dig "metadata" "annotations" "headwater/replicas" $running $set | int -}}
{{- if and (gt $running $configured) (gt $running (int .Values.replicas)) -}}
{{- fail (printf "the StatefulSet was scaled to %d outside Helm, but only %d nodes have settings. To keep the new pods, upgrade with replicas=%d. To remove them, first run: kubectl -n %s scale statefulset/%s --replicas=%d" $running $configured $running .Release.Namespace $name $configured) -}}
{{- end -}}
{{- $isChanged := ne (dig "metadata" "annotations" "checksum/pods" "" $set) (include "headwater.podChecksum" .) -}}
{{- /* The end of maintenance brings rolling updates back, and replaces each pod that was created during it. */ -}}
{{- $wasInMaintenance := include "headwater.hasMaintenance" (dig "spec" "template" dict $set) -}}
{{- $isManual := or (.Values.maintenance).enabled (include "headwater.isPatched" $set) -}}
{{- $down := "" -}}
{{- $mounted := list -}}
{{- range $id := until (max .Values.replicas $running | int) -}}
{{- $podName := printf "%s-%d" $name $id -}}
{{- $pod := dict -}}
{{- if $.Release.IsUpgrade }}{{ $pod = lookup "v1" "Pod" $.Release.Namespace $podName }}{{ end -}}
{{- $isReady := false -}}
{{- range dig "status" "conditions" list $pod -}}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = not $pod.metadata.deletionTimestamp }}{{ end -}}
{{- end -}}
{{- if not $isReady -}}
{{- $down = $podName -}}
{{- else if and $down (or $isChanged (and $wasInMaintenance (include "headwater.hasMaintenance" $pod))) (not $isManual) -}}
{{- fail (printf "%s is not ready, and the rollout would also stop %s. Wait until it is ready. If it needs this upgrade, upgrade with maintenance.enabled=true, and delete that pod" $down $podName) -}}
{{- end -}}
{{- range dig "spec" "volumes" list $pod -}}
{{- if and (eq .name "config") .configMap }}{{ $mounted = append $mounted .configMap.name }}{{ end -}}
{{- end -}}
{{- end -}}

{{- /* Helm deletes each object that the chart leaves out, so repeat the earlier ConfigMaps that pods still use. */ -}}
{{- range without (uniq $mounted) (include "headwater.configMap" .) }}
{{- with lookup "v1" "ConfigMap" $.Release.Namespace . }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote .metadata.name }}
  labels: {{- include "headwater.selector" $ | nindent 4 }}
data: {{ toJson .data }}
{{- end }}
{{- end }}
