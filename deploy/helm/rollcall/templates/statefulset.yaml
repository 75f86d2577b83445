{{- include "rollcall.checkValues" . }}
{{- include "rollcall.checkUpgrade" . }}
{{- include "rollcall.checkRollout" . }}
{{- $name := include "rollcall.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "rollcall.labels" . | nindent 4 }}
  annotations:
    checksum/claims: {{ include "rollcall.claims" . | fromYamlArray | toJson | sha256sum | quote }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel # no node is ready without the others
  selector:
    matchLabels:
      {{- include "rollcall.selector" . | nindent 6 }}
  template:
    metadata:
      {{- include "rollcall.podMetadata" . | nindent 6 }}
        checksum/pod: {{ include "rollcall.podChecksum" . | quote }}
    spec:
      {{- include "rollcall.podSpec" . | nindent 6 }}
  volumeClaimTemplates:
    {{- include "rollcall.claims" . | trim | nindent 4 }}
