{{/* What a server runs natively: installed models, and the environment `science`. */}}

{{/* An init container: (list $ RESOURCES). The installer loads models unconfined, so it sees no key. */}}
{{- define "edgora.models.installer" -}}
{{- $root := index . 0 -}}
- name: models
  image: {{ include "edgora.node.image" $root }}
  args: {{ concat (list "model" "install" "--folder=/models/own") $root.Values.models | toJson }}
  envFrom: {{ $root.Values.envFrom | default list | toJson }}
  env:
    - { name: HF_HOME, value: /models/hub }
    - { name: EDGORA_MODEL_CACHE, value: /models/converted }
    {{- range $root.Values.env }}
    - {{ toJson . }}
    {{- end }}
  resources: {{ index . 1 }}
  {{- include "edgora.container" $root | nindent 2 }}
  volumeMounts:
    - { name: home, mountPath: /models, subPath: models }
    - { name: tmp, mountPath: /tmp }
    {{- range $root.Values.volumeMounts }}
    - {{ toJson . }}
    {{- end }}
{{- end }}

{{/* A container beside a validator. It has a user of its own, and no volume with a key. */}}
{{- define "edgora.science.container" -}}
{{- $nodeUser := int (.Values.podSecurityContext).runAsUser }}
{{- $user := int (.Values.science.runAsUser | default (add1 $nodeUser)) }}
{{- if or (eq $user $nodeUser) (not (or $nodeUser .Values.science.runAsUser)) }}
{{- fail "science.runAsUser must be a user id that the namespace allows, and another one than the node's" }}
{{- end -}}
- name: science
  image: {{ .Values.images.science | default (printf "edgora-science:%s" .Chart.AppVersion) }}
  args: [runtime, serve, science, --socket=/environments/science]
  lifecycle:
    preStop: # the node first finishes its runs
      exec: { command: [sh, -c, "while /dist/healthy 8000; do sleep 1; done"] }
  resources: {{ include "edgora.node.resources" (list . "science") }}
  {{- include "edgora.container" . | nindent 2 }}
    runAsUser: {{ $user }}
  volumeMounts:
    - { name: environments, mountPath: /environments }
    - { name: science-files, mountPath: /dev/shm }
    - { name: science-tmp, mountPath: /tmp }
{{- end }}

{{- define "edgora.science.volumes" -}}
- { name: environments, emptyDir: { sizeLimit: 1Mi } }
- { name: science-files, emptyDir: { medium: Memory } }
- { name: science-tmp, emptyDir: { sizeLimit: 256Mi } }
{{- end }}
