{{- with (.Values.ingress).host }}
{{- $ingress := $.Values.ingress }}
{{- $hosts := list }}
{{- range $.Values.nodes }}
{{- $hosts = append $hosts (replace "{i}" (toString (int .)) $ingress.host) }}
{{- end }}
{{- if ne (len (uniq $hosts)) (len $hosts) }}
{{- fail (printf "ingress.host is %s for several nodes: put {i} where their number goes, as in node{i}.example.org" .) }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $.Release.Name }}-nodes
  labels: {{ include "edgora.labels" (list $ "node") | nindent 4 }}
  annotations: {{ $ingress.annotations | default dict | toYaml | nindent 4 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  {{- with $ingress.tlsSecret }}
  tls:
    - { secretName: {{ . | quote }}, hosts: {{ toJson $hosts }} }
  {{- end }}
  rules:
    {{- range $place, $index := $.Values.nodes }}
    - host: {{ index $hosts $place | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: { name: {{ $.Release.Name }}-node{{ int $index }}, port: { name: rest } }
    {{- end }}
{{- end }}
