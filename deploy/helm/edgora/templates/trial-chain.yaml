{{- if .Values.trial }}
{{ include "edgora.service" (list $ "chain" 8545) }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "edgora.metadata" (list $ "chain") }}
spec: # compose's development chain, whose state survives a kill
  serviceName: {{ .Release.Name }}-chain
  podManagementPolicy: Parallel # or an upgrade could not replace a pod that never started
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "chain") | nindent 6 }}
  {{- include "edgora.template" (list $ "chain") | nindent 2 }}
      initContainers:
        - name: anvil # Foundry's image has no Python for the keeper
          image: {{ .Values.images.chain }}
          command: [sh, -c, 'cp "$(command -v anvil)" /tmp']
          resources: {{ toJson $.Values.resources.chain }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
      containers:
        - name: chain
          image: {{ include "edgora.node.image" $ }}
          command: [python, -m, edgora.adapters.kept_chain.keeper, /chain/anvil.json, /tmp/anvil]
          args: [--host=0.0.0.0, --port=8545, --chain-id=31337, --no-cors, --base-fee=0, --gas-price=0]
          env:
            - { name: HOME, value: /chain }
          ports:
            - { name: http, containerPort: 8545 }
          readinessProbe: { tcpSocket: { port: http }, periodSeconds: 3 }
          resources: {{ toJson $.Values.resources.chain }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: home, mountPath: /chain }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: { sizeLimit: 256Mi } }
  {{- include "edgora.claim" (list $ "1Gi") | nindent 2 }}
---
{{ include "edgora.service" (list $ "chain-door" 8545) }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "edgora.metadata" (list $ "chain-door") }}
spec: # the port to forward for a wallet. It refuses strangers' web pages, which anvil would serve
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "chain-door") | nindent 6 }}
  {{- include "edgora.template" (list $ "chain-door") | nindent 2 }}
      containers:
        - name: door
          image: {{ include "edgora.node.image" $ }}
          command: [python, -m, edgora.adapters.chain.door, "8545", {{ .Release.Name }}-chain]
          ports:
            - { name: http, containerPort: 8545 }
          readinessProbe: { tcpSocket: { port: http } }
          resources: {{ toJson $.Values.resources.board }}
          {{- include "edgora.container" $ | nindent 10 }}
{{- end }}
