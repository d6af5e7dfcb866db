{{- if .Values.allocators.enabled }}
{{- $redis := printf "%s-redis" .Release.Name }}
{{- $name := printf "%s-allocators" .Release.Name }}
{{- $hasRest := include "edgora.hasAllocatorRest" $ }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $redis }}
  labels: {{ include "edgora.labels" (list $ "redis") | nindent 4 }}
spec:
  selector: {{ include "edgora.selector" (list $ "redis") | nindent 4 }}
  ports:
    - { name: redis, port: 6379, targetPort: redis }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $redis }}
  labels: {{ include "edgora.labels" (list $ "redis") | nindent 4 }}
spec: # the bus between nodes and allocators: what it forgets is proposed again
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "redis") | nindent 6 }}
  template:
    metadata:
      labels: {{ include "edgora.podLabels" (list $ "redis") | nindent 8 }}
    spec: {{ include "edgora.pod" $ | nindent 6 }}
      containers:
        - name: redis
          image: {{ .Values.images.redis }}
          command: [redis-server] # the image's own script would load modules that we do not need
          args: [--protected-mode, "no", --save, "", --appendonly, "no", --maxmemory, 48mb, --maxmemory-policy, volatile-ttl]
          ports:
            - { name: redis, containerPort: 6379 }
          readinessProbe:
            exec: { command: [redis-cli, ping] }
          livenessProbe:
            exec: { command: [redis-cli, ping] }
            failureThreshold: 6
          resources: {{ toYaml .Values.resources.redis | nindent 12 }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: data, mountPath: /data }
      volumes:
        - name: data
          emptyDir: { sizeLimit: 64Mi }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "allocators") | nindent 4 }}
spec: # one process and policy a node
  {{- if $hasRest }}
  strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } } # only one pod can have the jobs' volume
  {{- end }}
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "allocators") | nindent 6 }}
  template:
    metadata:
      labels: {{ include "edgora.podLabels" (list $ "allocators") | nindent 8 }}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8190"
        checksum/scenario: {{ .Values.allocators.scenario | sha256sum }}
    spec: {{ include "edgora.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: 40 # a running job writes its checkpoint
      containers:
        - name: allocators
          image: {{ .Values.images.allocator | default (printf "edgora-allocator:%s" .Chart.AppVersion) }}
          args:
            - allocators
            - --redis=redis://{{ $redis }}:6379/0
            - --host=0.0.0.0
            - --scenario=/scenario{{ if .Values.allocators.scenario }}/scenario.toml{{ end }}
            {{- if $hasRest }}
            - --jobs=/jobs/data
            {{- end }}
          {{- if or $hasRest .Values.trace.endpoint }}
          env:
            {{- include "edgora.trace" $ | nindent 12 }}
          {{- end }}
            {{- if $hasRest }}
            - {{ include "edgora.nodeUrls" $ }}
            {{- with .Values.allocators.tokenSecret }}
            - { name: EDGORA_ALLOCATOR_TOKEN, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: token } } }
            {{- else }}
            - { name: EDGORA_HOST_NAMES, value: {{ include "edgora.hostNames" (list $ "allocators") | quote }} }
            {{- end }}
            {{- end }}
          ports:
            - { name: http, containerPort: 8190 }
            {{- range untilStep 1 (int .Values.genesis.members) 1 }}
            - { name: http-{{ . }}, containerPort: {{ add 8190 . }} }
            {{- end }}
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            timeoutSeconds: 5
          resources: {{ toJson (ternary $.Values.resources.allocator $.Values.resources.allocatorWithJobs (empty $hasRest)) }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
            - { name: scenario, mountPath: /scenario, readOnly: true }
            {{- if $hasRest }}
            - { name: jobs, mountPath: /jobs }
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: { sizeLimit: 1Gi }
        - name: scenario
          configMap: { name: {{ if .Values.allocators.scenario }}{{ $name }}{{ else }}{{ include "edgora.genesis" $ }}{{ end }} }
{{- if $hasRest }}
        - name: jobs
          persistentVolumeClaim: { claimName: {{ .Release.Name }}-jobs }
---
apiVersion: v1
kind: PersistentVolumeClaim
{{ include "edgora.metadata" (list $ "jobs") }}
  {{- if not .Values.trial }}
  annotations: { helm.sh/resource-policy: keep }
  {{- end }}
spec: {{ include "edgora.claimSpec" (list $ (.Values.storage.jobs | default "5Gi")) | nindent 2 }}
---
{{ include "edgora.service" (list $ "allocators" 8190) }}
{{- end }}
{{- if .Values.allocators.scenario }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "allocators") | nindent 4 }}
data:
  scenario.toml: {{ .Values.allocators.scenario | quote }}
{{- end }}
{{- end }}
