{{- $settings := deepCopy (.Values.settings | default dict) }}
{{- if and (.Values.ingress).host (not (hasKey $settings "EDGORA_CLIENT_HEADER")) }}
{{- $_ := set $settings "EDGORA_CLIENT_HEADER" "X-Forwarded-For" }}{{/* or all clients share one rate limit */}}
{{- end }}
{{- $links := list }}
{{- range until (int .Values.genesis.members) }}
{{- $links = append $links (printf "%s-node%d:7000" $.Release.Name .) }}
{{- end }}
{{- range .Values.nodes }}
{{- $name := printf "%s-node%d" $.Release.Name (int .) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "node") | nindent 4 }}
spec:
  publishNotReadyAddresses: true # nodes must find each other before a quorum is there
  selector: {{ include "edgora.selector" (list $ "node") | nindent 4 }}
    edgora/server: {{ . | quote }}
  ports:
    - { name: rest, port: 8000, targetPort: rest }
    - { name: links, port: 7000, targetPort: links }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "node") | nindent 4 }}
spec:
  replicas: 1 # a twin would sign with the same key: it is refused, and would be punished
  serviceName: {{ $name }}
  updateStrategy: { type: OnDelete } # rollout.py replaces the pods
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "node") | nindent 6 }}
      edgora/server: {{ . | quote }}
  template:
    metadata:
      labels: {{ include "edgora.labels" (list $ "node") | nindent 8 }}
        edgora/server: {{ . | quote }}
      annotations: {{ include "edgora.node.annotations" $ | nindent 8 }}
    spec: {{ include "edgora.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: 30 # both processes of a node end in order
      topologySpreadConstraints: # one machine that fails should take one node with it
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ include "edgora.selector" (list $ "node") | nindent 14 }}
      initContainers:
        - name: keys # the node replaces its sealing key by itself, so what is in its home already stays
          image: {{ include "edgora.node.image" $ }}
          command:
            - sh
            - -ec
            - |
              umask 077
              for key in /keys/*; do
                home="/node/${key##*/}"
                [ -e "$home" ] || { cp "$key" "$home.new"; mv "$home.new" "$home"; }
              done
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: keys, mountPath: /keys, readOnly: true }
            - { name: home, mountPath: /node }
      containers:
        - name: node
          image: {{ include "edgora.node.image" $ }}
          args:
            - node
            - run
            - --index={{ . }}
            {{- if not $.Values.genesis.signatures }}
            - --links={{ join "," $links }}
            {{- end }}
            - --link-bind=0.0.0.0:7000
            - --listen=0.0.0.0:8000
            {{- if $.Values.allocators.enabled }}
            - --redis=redis://{{ $.Release.Name }}-redis:6379/0
            {{- end }}
          {{- include "edgora.node.env" (list $ $settings) | trim | nindent 10 }}
          ports:
            - { name: rest, containerPort: 8000 }
            - { name: links, containerPort: 7000 }
          {{- include "edgora.node.probes" $ | nindent 10 }}
          resources: {{ toYaml $.Values.resources.node | nindent 12 }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: genesis, mountPath: /genesis, readOnly: true }
            - { name: home, mountPath: /node }
            - { name: tmp, mountPath: /tmp }
            {{- with $.Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: keys
          secret: { secretName: {{ $name }}, defaultMode: 0440 }
        - name: genesis
          projected:
            sources:
              - configMap: { name: {{ $.Values.genesis.configMap }} }
              {{- with $.Values.genesis.signatures }}
              - configMap:
                  name: {{ . }}
                  items:
                    {{- range until (int $.Values.genesis.members) }}
                    - { key: {{ . }}.txt, path: agreed/{{ . }}.txt }
                    {{- end }}
              {{- end }}
        - name: tmp
          emptyDir: { sizeLimit: 256Mi }
        {{- with $.Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- include "edgora.node.claim" $ | nindent 2 }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{ include "edgora.labels" (list $ "node") | nindent 4 }}
spec: # of 3 f + 1 nodes f may be away; a drain of machines waits for the others
  maxUnavailable: {{ div (sub (int .Values.genesis.members) 1) 3 }}
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "node") | nindent 6 }}
