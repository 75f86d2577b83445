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
  "secret-file" "existingSecret" "tls-cert" "tlsSecret" "tls-key" "tlsSecret" "config" "settings" "quorum-wait" "quorumWaitSeconds" }}
{{- $fixed := list "node-id" "advertise" "join" "edge" "data-dir" "http-addr" "raft-addr" "gossip-addr" "monitor-addr" "when-removed" }}
{{- $given := dict }}
{{- range $key, $_ := .Values.settings }}
  {{- $_ := set $given (print "settings." $key) (replace "_" "-" $key) }}
{{- end }}
{{- range .Values.extraEnv }}
  {{- if hasPrefix "ROLLCALL_" .name }}
    {{- $_ := set $given (print .name " from extraEnv") (trimPrefix "ROLLCALL_" .name | lower | replace "_" "-") }}
  {{- end }}
{{- end }}
{{- range $where, $setting := $given }}
  {{- with get $instead $setting }}
    {{- fail (printf "remove %s, and use the value %s" $where .) }}
  {{- end }}
  {{- if has $setting $fixed }}
    {{- fail (printf "remove %s: the chart decides it" $where) }}
  {{- end }}
{{- end }}
{{- range .Values.extraVolumes }}
  {{- if has .name (list "data" "backups" "config" "secret" "tls") }}
    {{- fail (printf "rename the volume %s in extraVolumes: the chart uses that name" .name) }}
  {{- end }}
{{- end }}
{{- if and (eq (dig "keepApart" "" .Values.spread | toString) "true") (ne .Values.spread.machines "DoNotSchedule") }}
  {{- fail "spread.keepApart needs spread.machines: DoNotSchedule" }}
{{- end }}
{{- end }}

{{/* Refuses an upgrade that would fail halfway, or scale unsafely. Without a connection to Kubernetes it checks nothing. */}}
{{- define "rollcall.checkUpgrade" -}}
{{- $name := include "rollcall.name" . }}
{{- $namespace := .Release.Namespace }}
{{- with lookup "apps/v1" "StatefulSet" $namespace $name }}
  {{- if ne (dig "metadata" "annotations" "checksum/claims" "" .) (include "rollcall.claims" $ | fromYamlArray | toJson | sha256sum) }}
    {{- $then := "Existing volumes keep their size and class" }}
    {{- if and $.Values.backups.enabled (eq (len .spec.volumeClaimTemplates) 1) }}
      {{- /* The controller stops at the first pod that lacks a volume, and recreates none after it. */}}
      {{- $then = printf "Then delete the pods in ascending order, beginning with %s-0, and wait until each is ready again" $name }}
    {{- end }}
    {{- fail (printf "Kubernetes cannot change the volumes of a StatefulSet. Run `kubectl -n %s delete statefulset %s --cascade=orphan`, which keeps the pods, and upgrade again. %s" $namespace $name $then) }}
  {{- end }}
  {{- $old := int .spec.replicas }}
  {{- $new := int $.Values.replicas }}
  {{- if and (eq $old 1) (eq $new 5) }}
    {{- fail "grow to 3 replicas first: four new nodes could bootstrap a second cluster while they cannot reach the first node" }}
  {{- end }}
  {{- /* A removed node is not ready. Neither is any node without a quorum, so the remaining ones have to be. */}}
  {{- range $i := until (ternary $old 0 (lt $new $old)) }}
    {{- $pod := printf "%s-%d" $name $i }}
    {{- $ready := include "rollcall.isReady" (lookup "v1" "Pod" $namespace $pod) }}
    {{- if and $ready (ge $i $new) }}
      {{- fail (printf "cannot lower replicas: %s is still a member. Run `rollcall cluster remove %s`, and wait until the pod is not ready" $pod $pod) }}
    {{- else if and (not $ready) (lt $i $new) }}
      {{- fail (printf "cannot lower replicas: %s would remain, and is not ready" $pod) }}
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
