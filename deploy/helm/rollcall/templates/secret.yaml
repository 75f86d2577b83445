{{- /*
The CRC-32 (IEEE) of a text, which ends a secret. Templates have no bit operations, so the
exclusive or with the polynomial 0xedb88320 adds or subtracts each of its bits.
*/}}
{{- define "rollcall.crc32" -}}
{{- $crc := 0xffffffff }}
{{- range $i := until (len .) }}
  {{- range list 1 2 4 8 16 32 64 128 }}
    {{- $carry := mod (add $crc (div (index $ $i) .)) 2 }}
    {{- $crc = div $crc 2 }}
    {{- if $carry }}
      {{- range list 0x80000000 0x40000000 0x20000000 0x8000000 0x4000000 0x1000000 0x800000 0x200000 0x100000 0x80000 0x8000 0x200 0x100 0x20 }}
        {{- $crc = ternary (add $crc .) (sub $crc .) (eq (mod (div $crc .) 2) 0) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- printf "%08x" (sub 0xffffffff $crc) }}
{{- end }}

{{- $name := include "rollcall.name" . }}
{{- $namespace := .Release.Namespace }}
{{- if not (or .Values.existingSecret (lookup "v1" "Secret" $namespace $name)) }}
{{- $create := printf "`kubectl -n %s create secret generic NAME --from-file=cluster.secret`, and set existingSecret=NAME" $namespace }}
{{- /* With a connection, even an empty list is an object. */}}
{{- if not (lookup "v1" "Service" $namespace "") }}
  {{- fail (print "without a connection to Kubernetes (helm template, Argo CD), every run would generate another secret. Run `rollcall secret new --out cluster.secret` and " $create) }}
{{- end }}
{{- if lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name) }}
  {{- fail (printf "the cluster has data, but there is no Secret %s, and a new secret would lock out its clients. Load your copy with %s" $name $create) }}
{{- end }}
{{- $key := print "rcsecret_" (randBytes 32 | b64dec | b32enc | lower | trimAll "=") }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote $namespace }}
  labels:
    {{- include "rollcall.labels" . | nindent 4 }}
  annotations:
    # As a hook it is created once: no later upgrade, rollback or uninstall touches it.
    helm.sh/hook: pre-install,pre-upgrade
data:
  cluster.secret: {{ printf "%s_%s\n" $key (include "rollcall.crc32" $key) | b64enc }}
{{- end }}
