{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "rollcall.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- merge (dict) .Values.podMonitor.labels (include "rollcall.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "rollcall.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: monitor
      honorLabels: true # keeps rollcall's own label namespace
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance} # addresses change at every restart
{{- end }}
