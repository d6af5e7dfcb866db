{{/* Labels that select the pods of a part: (list $ "node") */}}
{{- define "edgora.selector" -}}
app.kubernetes.io/name: edgora
app.kubernetes.io/instance: {{ (index . 0).Release.Name | quote }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{- define "edgora.labels" -}}
{{ include "edgora.selector" . }}
app.kubernetes.io/version: {{ (index . 0).Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ (index . 0).Release.Service }}
helm.sh/chart: {{ (index . 0).Chart.Name }}-{{ (index . 0).Chart.Version }}
{{- end }}

{{/* Entries of `env`. */}}
{{- define "edgora.trace" -}}
{{- with .Values.trace.endpoint -}}
- { name: EDGORA_TRACE, value: otlp }
- { name: EDGORA_TRACE_ENDPOINT, value: {{ . | quote }} }
{{- end }}
{{- end }}

{{/* A value as a node reads it from its environment: text as it is, all else as JSON. */}}
{{- define "edgora.text" -}}
{{ ternary . (toJson .) (kindIs "string" .) }}
{{- end }}

{{- define "edgora.node.image" -}}
{{ .Values.images.node | default (printf "edgora-%s:%s" (ternary "node" "native" (empty .Values.models)) .Chart.AppVersion) }}
{{- end }}

{{/* Not empty if a part runs: (list $ "board"). Without `enabled`, it runs in a trial. */}}
{{- define "edgora.has" -}}
{{- $values := (index . 0).Values }}
{{- $enabled := (get $values (index . 1) | default dict).enabled }}
{{- if ternary $enabled $values.trial (kindIs "bool" $enabled) }}yes{{ end }}
{{- end }}

{{- define "edgora.hasSellers" -}}
{{- if or .Values.trial (.Values.sellers).secret (.Values.sellers).replicas ((.Values.sellers).autoscaling).maxReplicas }}yes{{ end }}
{{- end }}

{{- define "edgora.hasAllocatorRest" -}}
{{- if and .Values.allocators.enabled (or .Values.trial .Values.allocators.tokenSecret) }}yes{{ end }}
{{- end }}

{{- define "edgora.genesis" -}}
{{ ternary (printf "%s-trial-genesis" .Release.Name) .Values.genesis.configMap (.Values.trial | default false) }}
{{- end }}

{{/* The variable that tells a client where the nodes are. */}}
{{- define "edgora.nodeUrls" -}}
{{- $urls := list }}
{{- range .Values.nodes }}
{{- $urls = append $urls (printf "http://%s-node%d:8000" $.Release.Name (int .)) }}
{{- end -}}
{ name: EDGORA_NODE, value: {{ join " " $urls | quote }} }
{{- end }}

{{/* A Service's names inside the cluster, with commas: (list $ "board") */}}
{{- define "edgora.hostNames" -}}
{{- $release := (index . 0).Release }}
{{- $name := printf "%s-%s" $release.Name (index . 1) }}
{{- $name }}{{ range list "" ".svc" ".svc.cluster.local" }},{{ $name }}.{{ $release.Namespace }}{{ . }}{{ end }}
{{- end }}

{{/* (list $ "board") */}}
{{- define "edgora.metadata" -}}
metadata:
  name: {{ (index . 0).Release.Name }}-{{ index . 1 }}
  labels: {{ include "edgora.labels" . | nindent 4 }}
{{- end }}

{{/* The Service of a part with one port: (list $ "board" 8080) */}}
{{- define "edgora.service" -}}
apiVersion: v1
kind: Service
{{ include "edgora.metadata" . }}
spec:
  selector: {{ include "edgora.selector" . | nindent 4 }}
  ports:
    - { name: http, port: {{ index . 2 }}, targetPort: http }
{{- end }}

{{/* (list $ SIZE) */}}
{{- define "edgora.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with (index . 0).Values.storage.className }}
storageClassName: {{ . }}
{{- end }}
resources: { requests: { storage: {{ index . 1 }} } }
{{- end }}

{{/* The volume `home` of a StatefulSet: (list $ SIZE) */}}
{{- define "edgora.claim" -}}
{{- if (index . 0).Values.trial -}}
persistentVolumeClaimRetentionPolicy: { whenDeleted: Delete, whenScaled: Retain } # a trial leaves nothing behind
{{ end -}}
volumeClaimTemplates:
  - metadata: { name: home }
    spec: {{ include "edgora.claimSpec" . | nindent 6 }}
{{- end }}
