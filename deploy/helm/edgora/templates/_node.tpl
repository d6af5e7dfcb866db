{{/* What the pods of validators and sellers have in common. */}}

{{- define "edgora.node.annotations" -}}
{{- $annotations := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8000" "prometheus.io/path" "/metrics" }}
{{- with .Values.chain.rpc }}
{{- $_ := set $annotations "checksum/chain" (sha256sum . | trunc 8) }}{{/* another URL replaces the pods */}}
{{- end }}
{{- range $key, $value := .Values.podAnnotations }}
{{- $_ := set $annotations $key (include "edgora.text" $value) }}
{{- end }}
{{- toYaml $annotations }}
{{- end }}

{{/* (list $ SETTINGS) */}}
{{- define "edgora.node.env" -}}
{{- $root := index . 0 }}
{{- $settings := index . 1 }}
{{- range list "EDGORA_CHAIN_RPC" "EDGORA_REDIS_URL" "EDGORA_DATA_DIR" "EDGORA_LISTEN_HOST" "EDGORA_LISTEN_PORT" "EDGORA_PUBLIC_URL" "EDGORA_NETWORK_URL" "EDGORA_INDEX" }}
{{- if hasKey $settings . }}
{{- fail (printf "settings.%s would have no effect, because the chart and the node's home decide it: remove it" .) }}
{{- end }}
{{- end }}
{{- with $root.Values.envFrom }}
envFrom: {{ toYaml . | nindent 2 }}
{{- end }}
env:
  - name: ETH_RPC_URL
    valueFrom:
      secretKeyRef:
        name: {{ $root.Values.chain.secret | default (printf "%s-chain-rpc" $root.Release.Name) | quote }}
        key: rpc
  {{- with $root.Values.trace.endpoint }}
  - { name: EDGORA_TRACE, value: otlp }
  - { name: EDGORA_TRACE_ENDPOINT, value: {{ . | quote }} }
  {{- end }}
  {{- range $setting, $value := $settings }}
  - { name: {{ $setting }}, value: {{ include "edgora.text" $value | replace "$" "$$" | quote }} }
  {{- end }}
  {{- with $root.Values.env }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- define "edgora.node.probes" -}}
startupProbe: # a long ledger is read first
  httpGet: { path: /healthz, port: rest }
  periodSeconds: 5
  failureThreshold: 120
livenessProbe:
  httpGet: { path: /healthz, port: rest }
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 6
readinessProbe:
  httpGet: { path: /readyz, port: rest }
  periodSeconds: 5
  timeoutSeconds: 5
{{- end }}

{{- define "edgora.node.claim" -}}
volumeClaimTemplates:
  - metadata: { name: home }
    spec:
      accessModes: [ReadWriteOnce]
      {{- with $.Values.storage.className }}
      storageClassName: {{ . }}
      {{- end }}
      resources: { requests: { storage: {{ $.Values.storage.size }} } }
{{- end }}
