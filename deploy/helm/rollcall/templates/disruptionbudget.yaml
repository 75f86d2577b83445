apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "rollcall.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "rollcall.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # a broken pod does not block a drain
  selector:
    matchLabels:
      {{- include "rollcall.selector" . | nindent 6 }}
