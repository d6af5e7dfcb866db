{{- if include "edgora.has" (list $ "fleet") }}
{{- if not (and .Values.trial .Values.allocators.enabled) }}
{{- fail "the simulated phones need trial=true for their money, and allocators for their plans: set fleet.enabled=false" }}
{{- end }}
{{- /* As under compose, `fleet` sends the scenario's tasks once, and `city` then keeps the board alive. */}}
{{- range $part := ternary (list "fleet" "city") (list "city") (not .Release.IsUpgrade) }}
{{- $isCity := eq $part "city" }}
---
apiVersion: {{ ternary "apps/v1" "batch/v1" $isCity }}
kind: {{ ternary "Deployment" "Job" $isCity }}
{{ include "edgora.metadata" (list $ $part) }}
spec:
  {{- if $isCity }}
  selector:
    matchLabels: {{ include "edgora.selector" (list $ $part) | nindent 6 }}
  {{- end }}
  {{- include "edgora.template" (list $ $part) | nindent 2 }}
      restartPolicy: {{ ternary "Always" "Never" $isCity }}
      terminationGracePeriodSeconds: 5 # its tasks cost play money
      containers:
        - name: {{ $part }}
          image: {{ $.Values.images.fleet | default (printf "edgora-fleet:%s" $.Chart.AppVersion) }}
          args:
            - fleet
            - --inside
            - --scenario=/genesis
            - --allocator=http://{{ $.Release.Name }}-allocators:8190
            - {{ ternary "--ongoing" "--tour=Edgora is running." $isCity }}
          env:
            - {{ include "edgora.nodeUrls" $ }}
            {{- include "edgora.trace" $ | nindent 12 }}
            {{- with $.Values.allocators.tokenSecret }}
            - { name: EDGORA_ALLOCATOR_TOKEN, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: token } } }
            {{- end }}
          resources: {{ toJson $.Values.resources.fleet }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: genesis, mountPath: /genesis, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: genesis, configMap: { name: {{ include "edgora.genesis" $ }} } }
        - { name: tmp, emptyDir: { sizeLimit: 256Mi } }
{{- end }}
{{- end }}
