{{- if include "edgora.has" (list $ "gateway") }}
{{- $gateway := .Values.gateway }}
{{- if and (not $gateway.tokenSecret) (or (not .Values.trial) $gateway.secret $gateway.names) }}
{{- fail "gateway.tokenSecret is empty, and callers spend the gateway's money: name a Secret whose entry `token` has 16 or more characters" }}
{{- end }}
{{- if not (or .Values.trial $gateway.secret) }}
{{- fail "gateway.secret is empty: name a Secret whose entry `key` is the key file of a wallet with a deposit" }}
{{- end }}
{{ include "edgora.service" (list $ "gateway" 8070) }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "edgora.metadata" (list $ "gateway") }}
spec:
  serviceName: {{ .Release.Name }}-gateway
  podManagementPolicy: Parallel # or an upgrade could not replace a pod that never started
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "gateway") | nindent 6 }}
  {{- include "edgora.template" (list $ "gateway") | nindent 2 }}
      containers:
        - name: gateway
          image: {{ include "edgora.node.image" $ }}
          args:
            - gateway
            - --inside
            - --folder=/gateway/data
            - {{ if $gateway.secret }}--key=/tmp/wallet.key{{ else }}--play{{ end }}
            {{- with $gateway.limit }}
            - {{ printf "--limit=%s" . | quote }}
            {{- end }}
            {{- if $gateway.tokenSecret }}
            - --listen=0.0.0.0:8070
            {{- range concat (include "edgora.hostNames" (list $ "gateway") | splitList ",") ($gateway.names | default list) }}
            - {{ printf "--name=%s" . | quote }}
            {{- end }}
            {{- else }}
            - --listen=127.0.0.1:8070 # only a forwarded port leads here, even where no policy is enforced
            {{- end }}
          env:
            - {{ include "edgora.nodeUrls" $ }}
            - { name: HOME, value: /gateway } # for its pin of the consortium, and downloaded models
            {{- with $gateway.tokenSecret }}
            - { name: EDGORA_GATEWAY_TOKEN, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: token } } }
            {{- end }}
          ports:
            - { name: http, containerPort: 8070 }
          readinessProbe: # not /readyz: without a quorum, callers should still get their jobs and the reason
            exec: { command: [/dist/healthy, "8070", /healthz] }
            timeoutSeconds: 10
          resources: {{ toJson $.Values.resources.gateway }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: home, mountPath: /gateway }
            - { name: tmp, mountPath: /tmp }
            {{- if $gateway.secret }}
            - { name: wallet, mountPath: /tmp/wallet.key, subPath: key, readOnly: true } # a journal is written beside it
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: { sizeLimit: 1Gi } }
        {{- with $gateway.secret }}
        - { name: wallet, secret: { secretName: {{ quote . }}, defaultMode: 0440, items: [{ key: key, path: key }] } }
        {{- end }}
  {{- include "edgora.claim" (list $ (.Values.storage.gateway | default "10Gi")) | nindent 2 }}
{{- end }}
