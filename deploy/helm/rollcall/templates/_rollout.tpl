{{/*
A rollout replaces the pods from the highest down, and waits for each to be ready. With the policy
Parallel it ignores the lower pods meanwhile, and no disruption budget binds it.

The predicates return "true" or nothing. Their argument is a result of lookup, which may be empty.
*/}}

{{- define "rollcall.isReady" -}}
{{- if not (dig "metadata" "deletionTimestamp" "" .) }}
  {{- range dig "status" "conditions" list . }}
    {{- if and (eq .type "Ready") (eq .status "True") }}true{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* A removed node keeps running, and fails its readiness probe. On a lost machine, a container still shows as ready. */}}
{{- define "rollcall.looksRemoved" -}}
{{- range dig "status" "containerStatuses" list . }}
  {{- if and (eq .name "rollcall") .started (not .ready) }}true{{ end }}
{{- end }}
{{- end }}

{{- define "rollcall.isPaused" -}}
{{- if eq (dig "spec" "updateStrategy" "type" "" .) "OnDelete" }}true{{ end }}
{{- end }}

{{/* What tells the revisions of a pod or a pod template apart, also after `kubectl set image`. */}}
{{- define "rollcall.revision" -}}
{{- dig "metadata" "annotations" "checksum/pod" "" . }}
{{- range dig "spec" "containers" list . }}
  {{- if eq .name "rollcall" }} {{ .image | splitList "/" | last }}{{ end }} {{- /* a webhook may rewrite the registry */}}
{{- end }}
{{- end }}

{{/* The chart leaves updateStrategy unset, so no upgrade, rollback or sync undoes these patches. */}}
{{- define "rollcall.pauseCommand" -}}
kubectl -n {{ .Release.Namespace }} patch statefulset {{ include "rollcall.name" . }} -p '{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}'
{{- end }}

{{- define "rollcall.resumeCommand" -}}
kubectl -n {{ .Release.Namespace }} patch statefulset {{ include "rollcall.name" . }} -p '{"spec":{"updateStrategy":null}}'
{{- end }}

{{/* The steps of an upgrade in which the operator acts before the rollout. Its argument is a list of the root and that action. */}}
{{- define "rollcall.pausedUpgrade" -}}
{{- $root := first . }}
  1. Pause the rollout: `{{ include "rollcall.pauseCommand" $root }}`
  2. Repeat this upgrade, without --wait.
  3. {{ last . }}
  4. When all pods are ready, resume the rollout: `{{ include "rollcall.resumeCommand" $root }}`
{{- end }}

{{/* Refuses an upgrade whose rollout would never end, or would stop a pod that the quorum needs. */}}
{{- define "rollcall.checkRollout" -}}
{{- $name := include "rollcall.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $old := dig "spec" "replicas" 0 $set | int }}
{{- $new := int .Values.replicas }}
{{- $revision := printf "%s %s" (include "rollcall.podChecksum" .) (include "rollcall.image" . | splitList "/" | last) }}
{{- $rollout := dict "root" . "set" $set "revision" $revision }}

{{- if include "rollcall.isPaused" $set }}
{{- else if not $set }}
  {{- /* The pods may have outlived their StatefulSet, and the new one adopts them. */}}
  {{- if and .Release.IsUpgrade (gt $new 1) }}
    {{- include "rollcall.checkQuorum" $rollout }}
  {{- end }}
{{- else if and (eq $old 1) (gt $new 1) }}
  {{- $restart := printf "Restart the first node: `kubectl -n %s delete pod %s-0`" .Release.Namespace $name }}
  {{- fail (printf "%s-0 admits other nodes only after it has restarted with the settings for three, but a rollout would wait for them first. To grow:%s" $name (include "rollcall.pausedUpgrade" (list . $restart))) }}
{{- else if and (gt $new 1) (ne $revision (include "rollcall.revision" $set.spec.template)) }}
  {{- /* The status decides where it can, because lookup fails for an installer that may not get pods. */}}
  {{- $status := $set.status | default dict }}
  {{- $ready := int $status.readyReplicas }}
  {{- $staying := int $status.updatedReplicas }} {{- /* unlike readyReplicas, without terminating pods */}}
  {{- if ne (toString $status.currentRevision) (toString $status.updateRevision) }}
    {{- $staying = add $staying (int $status.currentReplicas) }}
  {{- end }}
  {{- $surelyReady := sub $ready (sub (int $status.replicas) $staying) }}
  {{- $quorum := add (div $old 2) 1 }}
  {{- if or (lt $new $old) (and (ge $ready $quorum) (le $surelyReady $quorum)) }}
    {{- include "rollcall.checkQuorum" $rollout }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Follows the rollout to the first ready pod that it stops. The later ones find no fewer pods ready. */}}
{{- define "rollcall.checkQuorum" -}}
{{- $root := .root }}
{{- $name := include "rollcall.name" $root }}
{{- $namespace := $root.Release.Namespace }}
{{- $new := int $root.Values.replicas }}
{{- $old := dig "spec" "replicas" $new .set | int }}
{{- $restartedAt := "kubectl.kubernetes.io/restartedAt" }}
{{- $lastRestart := dig "spec" "template" "metadata" "annotations" $restartedAt "" .set }}

{{- $ready := 0 }}
{{- $down := list }}
{{- $lost := list }} {{- /* pods that the upgrade drops, and whose nodes may still have votes */}}
{{- $stopped := "" }}
{{- $repairsFirst := false }}
{{- range $i := until (max $old $new | int) | reverse }}
  {{- $podName := printf "%s-%d" $name $i }}
  {{- $pod := lookup "v1" "Pod" $namespace $podName }}
  {{- if ge $i $new }}
    {{- if not (include "rollcall.looksRemoved" $pod) }}
      {{- $lost = prepend $lost $podName }}
    {{- end }}
  {{- else if include "rollcall.isReady" $pod }}
    {{- $ready = add1 $ready }}
    {{- $isCurrent := and (eq $.revision (include "rollcall.revision" $pod)) (eq $lastRestart (dig "metadata" "annotations" $restartedAt "" $pod)) }}
    {{- if not (or $stopped $isCurrent) }}
      {{- $stopped = $podName }}
    {{- end }}
  {{- else }}
    {{- $down = prepend $down $podName }}
    {{- $repairsFirst = or $repairsFirst (not $stopped) }}
  {{- end }}
{{- end }}

{{- $voters := add $new (len $lost) }}
{{- if and $stopped (not $repairsFirst) (eq $ready (add (div $voters 2) 1)) }}
  {{- $danger := printf "this upgrade would stop %s, which the quorum needs" $stopped }}
  {{- if $lost }}
    {{- $remove := printf "Run `rollcall cluster remove NODE` for each of %s that `rollcall cluster status` still lists." (join " and " $lost) }}
    {{- fail (printf "%s if the nodes that are down still have votes (%s). To shrink:%s" $danger (join ", " $lost) (include "rollcall.pausedUpgrade" (list $root $remove))) }}
  {{- else if not .set }}
    {{- fail (printf "%s (not ready: %s). Restore the StatefulSet with `helm -n %s rollback %s %d`, and start over when all pods are ready" $danger (join ", " $down) $namespace $root.Release.Name (sub $root.Release.Revision 1)) }}
  {{- end }}
  {{- $replace := printf "Replace the pods that are down: `kubectl -n %s delete pod %s --ignore-not-found`" $namespace (join " " $down) }}
  {{- fail (printf "%s (not ready: %s). Upgrade when all pods are ready. If they need this upgrade to get ready:%s" $danger (join ", " $down) (include "rollcall.pausedUpgrade" (list $root $replace))) }}
{{- end }}
{{- end }}
