{{/* Where and as whom pods run. */}}

{{/* (list $ "node") */}}
{{- define "edgora.podLabels" -}}
{{- $values := (index . 0).Values }}
{{- $own := include "edgora.labels" . }}
{{- $more := deepCopy ($values.podLabels | default dict) }}
{{- if eq (index . 1) "seller" }}
{{- $more = mergeOverwrite $more (($values.sellers).podLabels | default dict) }}
{{- end }}
{{- $own }}
{{- range $key, $value := $more }}
{{- if or (hasKey (fromYaml $own) $key) (eq $key "edgora/server") }}
{{- fail (printf "podLabels has %s, which the chart sets itself: remove it" $key) }}
{{- end }}
{{ quote $key }}: {{ include "edgora.text" $value | quote }}
{{- end }}
{{- end }}

{{/* The start of a pod's spec: (list $ OVERRIDES). Nobody gets a token for the cluster's API unasked. */}}
{{- define "edgora.podWith" -}}
{{- $root := index . 0 }}
{{- $overrides := index . 1 -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
{{- with ternary (get $overrides $key) (get $root.Values $key) (hasKey $overrides $key) }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
securityContext: {{ toYaml ($root.Values.podSecurityContext | default dict) | nindent 2 }}
{{- end }}

{{- define "edgora.pod" -}}
{{ include "edgora.podWith" (list . dict) }}
{{- end }}

{{/* The `template` of a workload, up to its containers: (list $ "board") */}}
{{- define "edgora.template" -}}
template:
  metadata:
    labels: {{ include "edgora.podLabels" . | nindent 6 }}
  spec: {{ include "edgora.pod" (index . 0) | nindent 4 }}
{{- end }}

{{- define "edgora.container" -}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}
