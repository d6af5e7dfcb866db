{{- $sellers := .Values.sellers | default dict }}
{{- if include "edgora.hasSellers" $ }}
{{- if not (or .Values.trial $sellers.secret) }}
{{- fail "sellers.secret is empty: name a Secret whose entry `key` is the key file that pays the stakes" }}
{{- end }}
{{- $resources := include "edgora.node.resources" (list $ "seller") }}
{{- $autoscaling := $sellers.autoscaling | default dict }}
{{- $name := printf "%s-seller" .Release.Name }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "seller") | nindent 4 }}
spec:
  clusterIP: None # a name for each pod
  publishNotReadyAddresses: true # validators call a seller before it sells, and auditors while it stops
  selector: {{ include "edgora.selector" (list $ "seller") | nindent 4 }}
  ports:
    - { name: rest, port: 8000, targetPort: rest }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "seller") | nindent 4 }}
  annotations:
    edgora/replicas: {{ toJson $sellers.replicas | quote }}
spec:
  {{- if not (or $autoscaling.maxReplicas (kindIs "invalid" $sellers.replicas)) }}
  {{- /* While the value stays the same, an upgrade keeps what `kubectl scale` has set. */}}
  {{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $isUnchanged := eq (dig "metadata" "annotations" "edgora/replicas" "" $live) (toJson $sellers.replicas) }}
  replicas: {{ ternary ($live.spec).replicas $sellers.replicas $isUnchanged }}
  {{- end }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel # or each would wait until the stake of the one before is final
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "seller") | nindent 6 }}
  template:
    metadata:
      labels: {{ include "edgora.podLabels" (list $ "seller") | nindent 8 }}
      annotations: {{ include "edgora.node.annotations" $ | nindent 8 }}
    spec: {{ include "edgora.podWith" (list $ $sellers) | nindent 6 }}
      terminationGracePeriodSeconds: 30 # a seller finishes or hands over its work
      {{- if .Values.models }}
      initContainers:
        {{- include "edgora.models.installer" (list $ $resources) | nindent 8 }}
      {{- end }}
      containers:
        - name: seller
          image: {{ include "edgora.node.image" $ }}
          args:
            - node
            - join
            - http://{{ .Release.Name }}-node{{ first .Values.nodes }}:8000
            - --home=/node
            {{- if $sellers.secret }}
            - --key=/wallet/key
            {{- end }}
            - {{ printf "--url=%s" ($sellers.url | default (printf "http://{host}.%s:8000" $name)) | quote }}
            - --listen=0.0.0.0:8000
            - --yes
          {{- include "edgora.node.env" (list $ "seller" (mergeOverwrite (deepCopy (.Values.settings | default dict)) ($sellers.settings | default dict))) | trim | nindent 10 }}
          ports:
            - { name: rest, containerPort: 8000 }
          {{- include "edgora.node.probes" $ | nindent 10 }}
          readinessProbe:
            httpGet: { path: /readyz, port: rest }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ $resources }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            {{- if $sellers.secret }}
            - { name: wallet, mountPath: /wallet, readOnly: true }
            {{- end }}
            - { name: home, mountPath: /node }
            - { name: tmp, mountPath: /tmp }
            {{- if .Values.models }}
            - { name: home, mountPath: /models, subPath: models, readOnly: true }
            {{- end }}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- with $sellers.secret }}
        - name: wallet
          secret: { secretName: {{ quote . }}, defaultMode: 0440 }
        {{- end }}
        - name: tmp
          emptyDir: { sizeLimit: 256Mi }
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- include "edgora.claim" (list $ .Values.storage.size) | nindent 2 }}
{{- with $autoscaling.maxReplicas }}
{{- if gt (int $sellers.replicas) (int .) }}
{{- fail "sellers.replicas is above sellers.autoscaling.maxReplicas: it is the fewest that the autoscaler keeps, so lower it" }}
{{- end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
{{ include "edgora.metadata" (list $ "seller") }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }} }
  minReplicas: {{ max 1 $sellers.replicas }}
  maxReplicas: {{ . }}
  metrics:
    - type: Resource
      resource: { name: cpu, target: { type: Utilization, averageUtilization: {{ $autoscaling.cpuPercent | default 70 }} } }
{{- end }}
{{- end }}
