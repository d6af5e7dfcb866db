{{- if include "edgora.has" (list $ "board") }}
{{ include "edgora.service" (list $ "board" 8080) }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "edgora.metadata" (list $ "board") }}
spec: # it holds no key and no token
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "board") | nindent 6 }}
  {{- include "edgora.template" (list $ "board") | nindent 2 }}
      containers:
        - name: board
          image: {{ include "edgora.node.image" $ }}
          args:
            - board
            - --inside
            - --listen=0.0.0.0:8080
            {{- if .Values.trial }}
            - --scenario=trial
            - --chain-rpc=http://127.0.0.1:8545
            {{- if and .Values.allocators.enabled (not .Values.allocators.tokenSecret) }}
            - --allocator=http://{{ .Release.Name }}-allocators:8190
            {{- end }}
            {{- end }}
          env:
            - {{ include "edgora.nodeUrls" $ }}
            - name: EDGORA_HOST_NAMES
              value: {{ append ((.Values.board).names | default list) (include "edgora.hostNames" (list $ "board")) | join "," | quote }}
          ports:
            - { name: http, containerPort: 8080 }
          readinessProbe: # the board does not answer to its pod's address
            httpGet: { path: /healthz, port: http, httpHeaders: [{ name: Host, value: localhost }] }
            timeoutSeconds: 5
          resources: {{ toJson $.Values.resources.board }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: { sizeLimit: 256Mi } }
{{- end }}
