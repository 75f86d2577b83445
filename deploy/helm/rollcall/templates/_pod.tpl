{{/* Ends with the annotations, so that the StatefulSet can add the checksum. */}}
{{- define "rollcall.podMetadata" -}}
labels:
  {{- merge (include "rollcall.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 2 }}
annotations:
  # The configuration file. Unlike a ConfigMap it changes pod by pod, so a wrong setting stops only one node.
  rollcall/settings: {{ .Values.settings | default dict | toYaml | quote }}
  {{- with .Values.podAnnotations }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* A pod with another checksum is replaced by the rollout. */}}
{{- define "rollcall.podChecksum" -}}
{{- list (include "rollcall.podMetadata" . | fromYaml) (include "rollcall.podSpec" . | fromYaml) | toJson | sha256sum }}
{{- end }}

{{- define "rollcall.image" -}}
{{- printf "%s:%s" .Values.image.repository (toJson .Values.image.tag | trimAll "\"") }}
{{- end }}

{{- define "rollcall.podSpec" -}}
{{- $name := include "rollcall.name" . }}
{{- /* An upgrade with --reuse-values may lack the default of values.yaml. */}}
{{- $quorumWait := hasKey .Values "quorumWaitSeconds" | ternary .Values.quorumWaitSeconds 900 | int }}
{{- $account := .Values.serviceAccount | default dict }}
{{- /*
Every majority of five includes one of the first three pods, so only these are named, and the
list is the same for three and five. The DNS search path adds the cluster's domain.
*/}}
{{- $seeds := list }}
{{- range until (min .Values.replicas 3 | int) }}
  {{- $seeds = append $seeds (printf "%s-%d.%s-nodes.%s.svc" $name . $name $.Release.Namespace) }}
{{- end -}}
automountServiceAccountToken: {{ $account.automountToken | default false }}
enableServiceLinks: false
terminationGracePeriodSeconds: {{ add $quorumWait 30 }}
securityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  fsGroupChangePolicy: OnRootMismatch
  {{- with .Values.podSecurityContext }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
topologySpreadConstraints:
  {{- range $key, $action := dict "kubernetes.io/hostname" .Values.spread.machines "topology.kubernetes.io/zone" .Values.spread.zones }}
  - topologyKey: {{ $key }}
    maxSkew: 1
    whenUnsatisfiable: {{ $action }}
    {{- if and (eq $key "kubernetes.io/hostname") (eq $action "DoNotSchedule") }}
    {{- include "rollcall.countedMachines" $ | trim | nindent 4 }}
    {{- else }}
    nodeTaintsPolicy: Honor
    {{- end }}
    labelSelector:
      matchLabels:
        {{- include "rollcall.selector" $ | nindent 8 }}
  {{- end }}
{{- range $key, $value := dict "imagePullSecrets" .Values.image.pullSecrets "nodeSelector" .Values.nodeSelector "tolerations" .Values.tolerations "priorityClassName" .Values.priorityClassName
  "affinity" .Values.affinity "initContainers" .Values.initContainers "serviceAccountName" (include "rollcall.serviceAccountName" .) }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
containers:
  - name: rollcall
    image: {{ include "rollcall.image" . | quote }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    args: [server]
    # Variables rather than flags, so that commands under kubectl exec have them too.
    env:
      - name: ROLLCALL_NODE_ID
        valueFrom: {fieldRef: {fieldPath: metadata.name}}
      # A node resolves an advertised name only once, when DNS may still have the previous pod's address.
      - name: ROLLCALL_ADVERTISE
        valueFrom: {fieldRef: {fieldPath: status.podIP}}
      - {name: ROLLCALL_JOIN, value: {{ join "," $seeds | quote }}}
      - {name: ROLLCALL_BOOTSTRAP_EXPECT, value: {{ len $seeds | quote }}}
      # A StatefulSet starts no replacements beside its pods, so more pods mean more voters.
      - {name: ROLLCALL_GROW_AFTER, value: 1s}
      # A rollout deletes the highest pod even while a lower one is down.
      - {name: ROLLCALL_QUORUM_WAIT, value: {{ $quorumWait }}s}
      - {name: ROLLCALL_ALLOWED_HOSTS, value: {{ include "rollcall.allowedHosts" . | quote }}}
      - {name: ROLLCALL_HTTP_ADDR, value: ":7700"}
      - {name: ROLLCALL_RAFT_ADDR, value: ":7701"}
      - {name: ROLLCALL_GOSSIP_ADDR, value: ":7702"}
      - {name: ROLLCALL_MONITOR_ADDR, value: ":7703"}
      - {name: ROLLCALL_WHEN_REMOVED, value: wait}
      - {name: ROLLCALL_DATA_DIR, value: /data}
      - {name: ROLLCALL_CONFIG, value: /config/rollcall.yaml}
      - {name: ROLLCALL_SECRET_FILE, value: /secret/cluster.secret}
      {{- if .Values.backups.enabled }}
      - {name: ROLLCALL_BACKUP_DIR, value: /backups}
      {{- end }}
      {{- if .Values.tlsSecret }}
      - {name: ROLLCALL_TLS_CERT, value: /tls/tls.crt}
      - {name: ROLLCALL_TLS_KEY, value: /tls/tls.key}
      {{- end }}
      {{- with .Values.notifySecret }}
      - name: ROLLCALL_NOTIFY
        valueFrom: {secretKeyRef: {name: {{ quote . }}, key: notify}}
      {{- end }}
      {{- with .Values.extraEnv }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    ports:
      - {name: https, containerPort: 7700}
      - {name: raft, containerPort: 7701}
      - {name: gossip, containerPort: 7702}
      - {name: gossip-udp, containerPort: 7702, protocol: UDP}
      - {name: monitor, containerPort: 7703}
    # /healthz does not depend on a quorum or on loading the data, so neither causes restarts.
    startupProbe:
      httpGet: {path: /healthz, port: monitor}
      periodSeconds: 1
      timeoutSeconds: 3
      failureThreshold: 60
      terminationGracePeriodSeconds: 30
    livenessProbe:
      httpGet: {path: /healthz, port: monitor}
      periodSeconds: 10
      timeoutSeconds: 5
      failureThreshold: 6
      terminationGracePeriodSeconds: 30
    readinessProbe:
      httpGet: {path: /readyz, port: monitor}
      periodSeconds: 2
      timeoutSeconds: 2
      failureThreshold: 3 # outlasts an election
    lifecycle:
      preStop:
        sleep: {seconds: 3} # until the service sends no new connections
    resources:
      {{- toYaml .Values.resources | nindent 6 }}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
      - {name: data, mountPath: /data}
      - {name: config, mountPath: /config, readOnly: true}
      - {name: secret, mountPath: /secret, readOnly: true}
      {{- if .Values.backups.enabled }}
      - {name: backups, mountPath: /backups}
      {{- end }}
      {{- if .Values.tlsSecret }}
      - {name: tls, mountPath: /tls, readOnly: true}
      {{- end }}
      {{- with .Values.extraVolumeMounts }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
  {{- with .Values.sidecars }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
volumes:
  - name: config
    downwardAPI:
      items:
        - {path: rollcall.yaml, fieldRef: {fieldPath: "metadata.annotations['rollcall/settings']"}}
  - name: secret
    secret:
      secretName: {{ include "rollcall.secretName" . | quote }}
      defaultMode: 288 # 0440
      items: [{key: cluster.secret, path: cluster.secret}]
  {{- with .Values.tlsSecret }}
  - name: tls
    secret: {secretName: {{ quote . }}, defaultMode: 288}
  {{- end }}
  {{- with .Values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
