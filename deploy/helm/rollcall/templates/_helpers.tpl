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
