{{- if .Values.networkPolicies }}
# Nodes serve everybody who reaches the cluster's addresses; their links know each other's keys. All else is inside.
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
    - ports:
        - { port: links }
      {{- if not .Values.genesis.signatures }}
      from: # members elsewhere come from anywhere; here there are none
        - podSelector:
            matchLabels: {{ include "edgora.selector" (list $ "node") | nindent 14 }}
        {{- if (.Values.sellers).replicas }}
        - podSelector:
            matchLabels: {{ include "edgora.selector" (list $ "seller") | nindent 14 }}
        {{- end }}
      {{- end }}
{{- if (.Values.sellers).replicas }}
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
  egress:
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
{{- end }}
