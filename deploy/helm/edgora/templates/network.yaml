{{- /* Who may call a part's REST port. A trial gives its work away, so it admits only its own pods and Prometheus. */}}
{{- define "edgora.callers" -}}
{{- if .Values.trial -}}
from:
  - podSelector:
      matchLabels: { app.kubernetes.io/instance: {{ quote .Release.Name }} }
  {{- if (.Values.monitoring).enabled }}
  - namespaceSelector:
      matchLabels: { kubernetes.io/metadata.name: {{ quote .Values.monitoring.namespace }} }
  {{- end }}
{{- end }}
{{- end }}

{{- if .Values.networkPolicies }}
# Outside a trial, nodes serve everybody who reaches the cluster's addresses; their links know each other's keys. All else is inside.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{ include "edgora.labels" (list $ "node") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{ include "edgora.selector" (list $ "node") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: rest }
      {{- include "edgora.callers" $ | nindent 6 }}
    - ports:
        - { port: links }
      {{- if not .Values.genesis.signatures }}
      from: # members elsewhere come from anywhere; here there are none
        - podSelector:
            matchLabels: {{ include "edgora.selector" (list $ "node") | nindent 14 }}
        {{- if include "edgora.hasSellers" $ }}
        - podSelector:
            matchLabels: {{ include "edgora.selector" (list $ "seller") | nindent 14 }}
        {{- end }}
      {{- end }}
{{- if include "edgora.hasSellers" $ }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-sellers
  labels: {{ include "edgora.labels" (list $ "seller") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{ include "edgora.selector" (list $ "seller") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: rest }
      {{- include "edgora.callers" $ | nindent 6 }}
{{- end }}
{{- if .Values.allocators.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-redis
  labels: {{ include "edgora.labels" (list $ "redis") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{ include "edgora.selector" (list $ "redis") | nindent 6 }}
  policyTypes: [Ingress, Egress] # it answers, and asks nobody
  ingress:
    - ports:
        - { port: redis }
      from:
        - podSelector:
            matchLabels: {{ include "edgora.selector" (list $ "node") | nindent 14 }}
        - podSelector:
            matchLabels: {{ include "edgora.selector" (list $ "allocators") | nindent 14 }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-allocators
  labels: {{ include "edgora.labels" (list $ "allocators") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{ include "edgora.selector" (list $ "allocators") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress: # metrics, and plans for fleets
    - ports:
        - { port: 8190, endPort: {{ add 8189 (int .Values.genesis.members) }} }
      {{- if or .Values.trial .Values.allocators.tokenSecret }}
      {{- include "edgora.callers" $ | nindent 6 }}
      {{- else }}
      from: # without a token, whoever reaches the pod can have a plan computed
        - podSelector: {}
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: {{ (.Values.monitoring).namespace | default "monitoring" | quote }} }
      {{- end }}
  egress:
    {{- if include "edgora.hasAllocatorRest" $ }}
    - ports: # for live decisions
        - { port: 8000 }
      to:
        - podSelector:
            matchLabels: {{ include "edgora.selector" (list $ "node") | nindent 14 }}
    {{- end }}
    - to:
        - podSelector:
            matchLabels: {{ include "edgora.selector" (list $ "redis") | nindent 14 }}
    - ports: # names
        - { port: 53, protocol: UDP }
        - { port: 53, protocol: TCP }
    {{- if .Values.trace.endpoint }}
    {{- $collector := urlParse .Values.trace.endpoint }}
    - ports: # the collector's
        - { port: {{ $collector.host | splitList ":" | last | atoi | default (ternary 443 80 (eq $collector.scheme "https")) }} }
    {{- end }}
{{- end }}
{{- $parts := ternary (list "chain" "chain-door" "fleet" "city") list (.Values.trial | default false) }}
{{- range list "gateway" "board" }}
{{- if include "edgora.has" (list $ .) }}{{ $parts = append $parts . }}{{ end }}
{{- end }}
{{- range $parts }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "edgora.metadata" (list $ .) }}
spec:
  podSelector:
    matchLabels: {{ include "edgora.selector" (list $ .) | nindent 6 }}
  policyTypes: [Ingress]
  {{- if has . (list "chain" "gateway" "board") }}
  ingress:
    - ports:
        - { port: http }
      {{- include "edgora.callers" $ | nindent 6 }}
  {{- end }}
{{- end }}
{{- end }}
