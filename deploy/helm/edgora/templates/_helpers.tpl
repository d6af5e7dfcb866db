{{/* Labels that select the pods of a part: (list $ "node") */}}
{{- define "edgora.selector" -}}
app.kubernetes.io/name: edgora
app.kubernetes.io/instance: {{ (index . 0).Release.Name }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{- define "edgora.labels" -}}
{{ include "edgora.selector" . }}
app.kubernetes.io/version: {{ (index . 0).Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ (index . 0).Release.Service }}
helm.sh/chart: {{ (index . 0).Chart.Name }}-{{ (index . 0).Chart.Version }}
{{- end }}

{{/* Of a pod: nobody is root, and nobody gets a token for the cluster's API unasked. */}}
{{- define "edgora.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toYaml . | nindent 2 }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "edgora.container" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "edgora.trace" -}}
{{- with .Values.trace.endpoint }}
env:
  - { name: EDGORA_TRACE, value: otlp }
  - { name: EDGORA_TRACE_ENDPOINT, value: {{ . | quote }} }
{{- end }}
{{- end }}

{{/* A value as a node reads it from its environment: text as it is, all else as JSON. */}}
{{- define "edgora.text" -}}
{{ ternary . (toJson .) (kindIs "string" .) }}
{{- end }}

{{- define "edgora.node.image" -}}
{{ .Values.images.node | default (printf "edgora-node:%s" .Chart.AppVersion) }}
{{- end }}
