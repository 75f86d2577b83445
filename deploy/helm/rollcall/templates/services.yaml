# For clients: the ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rollcall.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "rollcall.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "rollcall.selector" . | nindent 4 }}
  ports:
    - {name: https, port: 7700, targetPort: https}
    {{- with .Values.service.extraPorts }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
---
# For the nodes, which have to find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rollcall.name" . }}-nodes
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "rollcall.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "rollcall.selector" . | nindent 4 }}
  ports:
    - {name: https, port: 7700, targetPort: https}
    - {name: raft, port: 7701, targetPort: raft}
    - {name: gossip, port: 7702, targetPort: gossip}
