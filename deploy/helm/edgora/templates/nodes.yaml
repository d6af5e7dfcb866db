{{- $settings := deepCopy (.Values.settings | default dict) }}
{{- if and (.Values.ingress).host (not (hasKey $settings "EDGORA_CLIENT_HEADER")) }}
{{- $_ := set $settings "EDGORA_CLIENT_HEADER" "X-Forwarded-For" }}{{/* or all clients share one rate limit */}}
{{- end }}
{{- $links := list }}
{{- range until (int .Values.genesis.members) }}
{{- $links = append $links (printf "%s-node%d:7000" $.Release.Name .) }}
{{- end }}
{{- $resources := include "edgora.node.resources" (list $ "node") }}
{{- $paused := toStrings (.Values.paused | default list) }}
{{- range $paused }}
{{- if not (has . (toStrings $.Values.nodes)) }}
{{- fail (printf "paused has %s, which is not in nodes: remove it" .) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
{{ include "edgora.metadata" (list $ "prepare-home") }}
data:
  prepare_home.py: | {{- .Files.Get "prepare_home.py" | nindent 4 }}
{{- range .Values.nodes }}
{{- $isPaused := has (toString .) $paused }}
{{- $name := printf "%s-node%d" $.Release.Name (int .) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "node") | nindent 4 }}
  {{- with ($.Values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- with ($.Values.service).type }}
  type: {{ . }}
  {{- end }}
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
      labels: {{ include "edgora.podLabels" (list $ "node") | nindent 8 }}
        edgora/server: {{ . | quote }}
      annotations: {{ include "edgora.node.annotations" $ | nindent 8 }}
        {{- if $isPaused }}
        edgora/paused: "true" # rollout.py does not wait for it to be ready
        {{- end }}
    spec: {{ include "edgora.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: 30 # both processes of a node end in order
      topologySpreadConstraints: # one machine that fails should take one node with it
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ include "edgora.selector" (list $ "node") | nindent 14 }}
      {{- if not $isPaused }}
      initContainers:
        - name: keys
          image: {{ include "edgora.node.image" $ }}
          command: [python, -I, /prepare/prepare_home.py, /keys, /node, /genesis, {{ $name }}]
          resources: {{ $resources }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: prepare-home, mountPath: /prepare, readOnly: true }
            - { name: keys, mountPath: /keys, readOnly: true }
            - { name: genesis, mountPath: /genesis, readOnly: true }
            - { name: home, mountPath: /node }
        {{- if $.Values.models }}
        {{- include "edgora.models.installer" (list $ $resources) | nindent 8 }}
        {{- end }}
      {{- end }}
      containers:
        - name: node
          image: {{ include "edgora.node.image" $ }}
          {{- if $isPaused }}
          command: [sh, -c, "trap exit TERM; sleep infinity & wait"]
          {{- else }}
          args:
            - node
            - run
            {{- if lt (int .) (int $.Values.genesis.members) }}{{/* a later one gets its number from the contract */}}
            - --index={{ . }}
            {{- end }}
            {{- if not $.Values.genesis.signatures }}
            - --links={{ join "," $links }}
            {{- end }}
            - --link-bind=0.0.0.0:7000
            - --listen=0.0.0.0:8000
            {{- if $.Values.allocators.enabled }}
            - --redis=redis://{{ $.Release.Name }}-redis:6379/0
            {{- end }}
          {{- include "edgora.node.probes" $ | nindent 10 }}
          {{- end }}
          {{- include "edgora.node.env" (list $ "node" $settings) | trim | nindent 10 }}
          ports:
            - { name: rest, containerPort: 8000 }
            - { name: links, containerPort: 7000 }
          readinessProbe: # the disruption budget counts ready pods
            httpGet: { path: "/readyz?voting=true", port: rest }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ $resources }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: genesis, mountPath: /genesis, readOnly: true }
            - { name: home, mountPath: /node }
            - { name: tmp, mountPath: /tmp }
            {{- if and $.Values.models (not $isPaused) }}
            - { name: home, mountPath: /models, subPath: models, readOnly: true }
            {{- end }}
            {{- if ($.Values.science).enabled }}
            - { name: environments, mountPath: /environments, readOnly: true }
            {{- end }}
            {{- with $.Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- if and ($.Values.science).enabled (not $isPaused) }}
        {{- include "edgora.science.container" $ | nindent 8 }}
        {{- end }}
      volumes:
        {{- if ($.Values.science).enabled }}
        {{- include "edgora.science.volumes" $ | nindent 8 }}
        {{- end }}
        - name: prepare-home
          configMap: { name: {{ $.Release.Name }}-prepare-home }
        - name: keys
          secret: { secretName: {{ $name }}, defaultMode: 0440 }
        - name: genesis
          projected:
            sources:
              - configMap: { name: {{ include "edgora.genesis" $ }} }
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
  {{- include "edgora.claim" (list $ $.Values.storage.size) | nindent 2 }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{ include "edgora.labels" (list $ "node") | nindent 4 }}
spec: # of 3 f + 1 nodes f may be away; a drain of machines waits for the others
  # No `unhealthyPodEvictionPolicy: AlwaysAllow`: while the chain is away, all validators are unready and still vote.
  # Not `maxUnavailable`: Kubernetes would leave a StatefulSet without a pod out of its count.
  minAvailable: {{ max 0 (sub (len .Values.nodes) (div (sub (int .Values.genesis.members) 1) 3)) }}
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "node") | nindent 6 }}
