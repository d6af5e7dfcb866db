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

{{/* Not empty if this is a trial whose nodes have the default requests, which a small cluster could not grant. */}}
{{- define "edgora.node.isSmall" -}}
{{- if and .Values.trial (eq (toJson (.Values.resources.node).requests) `{"cpu":1,"memory":"4Gi"}`) }}yes{{ end }}
{{- end }}

{{/* As JSON: (list $ "seller"). A part without resources of its own gets a node's. */}}
{{- define "edgora.node.resources" -}}
{{- $root := index . 0 }}
{{- $node := deepCopy ($root.Values.resources.node | default dict) }}
{{- if include "edgora.node.isSmall" $root }}
{{- $_ := set $node "requests" (dict "cpu" "100m" "memory" "384Mi") }}
{{- end }}
{{- toJson (get (omit $root.Values.resources "node") (index . 1) | default $node) }}
{{- end }}

{{/* The settings that follow from other values, as JSON: (list $ "seller") */}}
{{- define "edgora.node.derived" -}}
{{- $root := index . 0 }}
{{- $isSeller := eq (index . 1) "seller" }}
{{- $resources := include "edgora.node.resources" . | fromJson }}
{{- $cpu := ($resources.limits).cpu | default ($resources.requests).cpu | default 1 | toString }}
{{- $cores := divf (trimSuffix "m" $cpu) (ternary 1000 1 (hasSuffix "m" $cpu)) }}
{{- $derived := dict "EDGORA_ADVERT__CORES" (maxf 0.01 $cores) }}{{/* a pod sees all cores of its machine */}}
{{- if and (include "edgora.node.isSmall" $root) (not ($resources.limits).cpu) (not (and $isSeller $root.Values.resources.seller)) }}
{{- $derived = dict "EDGORA_CONTAINERS_PER_MACHINE" 4 }}{{/* as under compose */}}
{{- end }}
{{- if $root.Values.trial }}
{{- $_ := set $derived "EDGORA_HOST_NAMES" "localhost" }}{{/* keeps strangers' web pages from a forwarded port */}}
{{- if $isSeller }}{{ $_ := set $derived "EDGORA_ADVERT__ASK" 0.01 }}{{ end }}{{/* below the validators' */}}
{{- end }}
{{- if $root.Values.models }}{{ $_ := set $derived "EDGORA_OWN_MODELS_DIR" "/models/own" }}{{ end }}
{{- if and ($root.Values.science).enabled (not $isSeller) }}
{{- $_ := set $derived "EDGORA_ENVIRONMENTS" "/environments/science" }}
{{- $_ := set $derived "EDGORA_APPROVED_ENVIRONMENTS" "science" }}
{{- end }}
{{- range $root.Values.env }}{{ $_ := unset $derived .name }}{{ end }}
{{- toJson $derived }}
{{- end }}

{{/* (list $ "node" SETTINGS) */}}
{{- define "edgora.node.env" -}}
{{- $root := index . 0 }}
{{- $settings := mergeOverwrite (include "edgora.node.derived" . | fromJson) (index . 2) }}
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
  {{- include "edgora.trace" $root | nindent 2 }}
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
{{- end }}
