{{/* The name of a StatefulSet has at most 52 characters, because a label of its pods adds 11. */}}
{{- define "rollcall.name" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (print .Release.Name "-rollcall") (contains "rollcall" .Release.Name)) }}
{{- if gt (len $name) 52 }}
  {{- $name = printf "%s-%s" (trunc 43 $name) (sha256sum $name | trunc 8) }}
{{- end }}
{{- $name }}
{{- end }}

{{- define "rollcall.secretName" -}}
{{ .Values.existingSecret | default (include "rollcall.name" .) }}
{{- end }}

{{/* Empty for the default account. An upgrade with --reuse-values may lack the defaults of values.yaml. */}}
{{- define "rollcall.serviceAccountName" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- $account.name | default (ternary (include "rollcall.name" .) "" (not (not $account.create))) }}
{{- end }}

{{/*
The machines over which the pods must spread evenly. If a drained one counts, no other may take a second
pod. The scheduler cannot tell a drain from other taints, and five nodes on fewer machines could not be
drained at all, so auto applies to three replicas only. It also spares a running release whose pods share
a machine, because the upgrade might never finish.
*/}}
{{- define "rollcall.countedMachines" -}}
{{- $name := include "rollcall.name" . }}
{{- $keepApart := dig "keepApart" "auto" .Values.spread | toString }}
{{- $countTainted := and (eq $keepApart "auto") (eq (int .Values.replicas) 3) }}
{{- range dig "spec" "template" "spec" "topologySpreadConstraints" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
  {{- if and $countTainted (eq .topologyKey "kubernetes.io/hostname") (ne (.nodeTaintsPolicy | default "") "Ignore") }}
    {{- $machines := list }}
    {{- range until 3 }}
      {{- $machines = append $machines (dig "spec" "nodeName" "" (lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .))) | compact }}
    {{- end }}
    {{- $countTainted = eq (len $machines) (len (uniq $machines)) }}
  {{- end }}
{{- end }}
nodeTaintsPolicy: {{ ternary "Ignore" "Honor" $countTainted }}
{{- if eq $keepApart "true" }}
minDomains: {{ int .Values.replicas }}
{{- end }}
{{- end }}

{{/* Selectors and volume claim templates cannot change, so these labels have no version. */}}
{{- define "rollcall.selector" -}}
app.kubernetes.io/name: rollcall
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "rollcall.labels" -}}
{{ include "rollcall.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* Every spelling of the two services and of the pod itself. The kubelet expands the variable. */}}
{{- define "rollcall.allowedHosts" -}}
{{- $name := include "rollcall.name" . }}
{{- $hosts := .Values.allowedHosts }}
{{- range list $name (print $name "-nodes") (print "$(ROLLCALL_NODE_ID)." $name "-nodes") }}
  {{- $qualified := print . "." $.Release.Namespace }}
  {{- $hosts = concat $hosts (list . $qualified (print $qualified ".svc") (print $qualified ".svc." $.Values.clusterDomain)) }}
{{- end }}
{{- join "," $hosts }}
{{- end }}

{{- define "rollcall.claims" -}}
{{- range $volume := ternary (list "data" "backups") (list "data") .Values.backups.enabled }}
{{- $values := ternary $.Values.storage $.Values.backups (eq $volume "data") }}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata:
    name: {{ $volume }}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with $values.storageClass }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests:
        storage: {{ $values.size }}
{{- end }}
{{- end }}
