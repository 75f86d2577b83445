{{/* Refuses values that cannot work, with a reason that values.schema.json could not give. */}}
{{- define "rollcall.checkValues" -}}
{{- if not (and .Values.image.repository .Values.image.tag) }}
  {{- fail "set image.repository and image.tag. No image of rollcall is published: build one with `docker build` in the repository, and push it to your registry" }}
{{- end }}
{{- if not (has (int .Values.replicas) (list 1 3 5)) }}
  {{- fail "replicas must be 1, 3 or 5: an even number of nodes survives no more failures than one node fewer, and at most five vote" }}
{{- end }}
{{- $name := include "rollcall.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" $name) }}
  {{- fail (printf "%s cannot be the name of a service: set fullnameOverride to a name that begins with a letter and has only a-z, 0-9 and -" $name) }}
{{- end }}
{{- $instead := dict "allowed-hosts" "allowedHosts" "backup-dir" "backups.enabled" "bootstrap-expect" "replicas" "max-voters" "replicas"
  "secret-file" "existingSecret" "tls-cert" "tlsSecret" "tls-key" "tlsSecret" }}
{{- $fixed := list "node-id" "advertise" "join" "edge" "data-dir" "http-addr" "raft-addr" "gossip-addr" "monitor-addr" "when-removed" }}
{{- range $key, $_ := .Values.settings }}
  {{- with get $instead (replace "_" "-" $key) }}
    {{- fail (printf "remove settings.%s, and use the value %s" $key .) }}
  {{- end }}
  {{- if has (replace "_" "-" $key) $fixed }}
    {{- fail (printf "remove settings.%s: the chart decides it" $key) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Refuses an upgrade that would fail halfway or endanger the quorum. Without a connection to Kubernetes it checks nothing. */}}
{{- define "rollcall.checkUpgrade" -}}
{{- $name := include "rollcall.name" . }}
{{- $namespace := .Release.Namespace }}
{{- with lookup "apps/v1" "StatefulSet" $namespace $name }}
  {{- if ne (dig "metadata" "annotations" "checksum/claims" "" .) (include "rollcall.claims" $ | sha256sum) }}
    {{- fail (printf "Kubernetes cannot change the volumes of a StatefulSet. Run `kubectl -n %s delete statefulset %s --cascade=orphan`, which keeps the pods, and upgrade again. Existing volumes keep their size and class" $namespace $name) }}
  {{- end }}
  {{- $old := int .spec.replicas }}
  {{- $new := int $.Values.replicas }}
  {{- range $i := untilStep $new $old 1 }}
    {{- $pod := printf "%s-%d" $name $i }}
    {{- range dig "status" "conditions" list (lookup "v1" "Pod" $namespace $pod) }}
      {{- if and (eq .type "Ready") (eq .status "True") }}
        {{- fail (printf "%s is still a member of the cluster. Before you lower replicas, run `rollcall cluster remove %s`, and wait until the pod is not ready" $pod $pod) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- range $i := untilStep $old $new 1 }}
    {{- $claim := printf "data-%s-%d" $name $i }}
    {{- if and $old (lookup "v1" "PersistentVolumeClaim" $namespace $claim) }}
      {{- fail (printf "the volume %s is left from an earlier node. If that node was removed from the cluster, run `kubectl -n %s delete pvc %s`. If it is still a member, bring it back with `kubectl scale`" $claim $namespace $claim) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
