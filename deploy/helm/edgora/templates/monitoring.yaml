{{- if (.Values.monitoring).enabled }}
{{- $ports := dict "node" (list "rest") }}
{{- if include "edgora.hasSellers" $ }}{{ $_ := set $ports "seller" (list "rest") }}{{ end }}
{{- if and (include "edgora.has" (list $ "gateway")) (.Values.gateway).tokenSecret }}{{ $_ := set $ports "gateway" (list "http") }}{{ end }}
{{- if .Values.allocators.enabled }}
{{- $names := list "http" }}
{{- range untilStep 1 (int .Values.genesis.members) 1 }}{{ $names = append $names (printf "http-%d" .) }}{{ end }}
{{- $_ := set $ports "allocators" $names }}
{{- end }}
{{- range $part, $names := $ports }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "edgora.metadata" (list $ $part) }}
    {{- with $.Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{ include "edgora.selector" (list $ $part) | nindent 6 }}
  podMetricsEndpoints:
    {{- range $names }}
    - port: {{ . }}
      interval: 15s
      {{- if eq $part "gateway" }}
      authorization: { credentials: { name: {{ quote $.Values.gateway.tokenSecret }}, key: token } }
      {{- end }}
      relabelings:
        - { targetLabel: job, replacement: edgora-{{ $part }} }
        - targetLabel: instance # a pod's address changes with each restart
          sourceLabels: [__meta_kubernetes_pod_name, __meta_kubernetes_pod_container_port_number]
          separator: ":"
    {{- end }}
{{- end }}
{{- $groups := list }}
{{- range list "rules/rules.yml" "rules/alerts.yml" }}
{{- /* In a cluster, the job `node` is usually that of the machines' exporter. */}}
{{- $text := $.Files.Get . | replace "job=\"node\"" "job=\"edgora-node\"" }}
{{- if lt (len $.Values.nodes) (int $.Values.genesis.members) }}{{/* nobody scrapes the members elsewhere */}}
{{- $text = replace "edgora:nodes_up:count < edgora:quorum:votes" "min(edgora_spare_validators) < 0" $text }}
{{- end }}
{{- $groups = concat $groups (fromYaml $text).groups }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "edgora.metadata" (list $ "rules") }}
    {{- with $.Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups: {{ toYaml $groups | nindent 4 }}
{{- end }}
