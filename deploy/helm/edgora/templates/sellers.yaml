{{- $sellers := .Values.sellers | default dict }}
{{- if $sellers.replicas }}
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
spec:
  replicas: {{ $sellers.replicas }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel # or each would wait until the stake of the one before is final
  selector:
    matchLabels: {{ include "edgora.selector" (list $ "seller") | nindent 6 }}
  template:
    metadata:
      labels: {{ include "edgora.labels" (list $ "seller") | nindent 8 }}
      annotations: {{ include "edgora.node.annotations" $ | nindent 8 }}
    spec: {{ include "edgora.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: 30 # a seller finishes or hands over its work
      initContainers:
        - name: wallet # a Secret's file is open to its group, and such a key file is refused
          image: {{ include "edgora.node.image" $ }}
          command: [install, --mode=600, /secret/key, /wallet/key]
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: secret, mountPath: /secret, readOnly: true }
            - { name: wallet, mountPath: /wallet }
      containers:
        - name: seller
          image: {{ include "edgora.node.image" $ }}
          args:
            - node
            - join
            - http://{{ .Release.Name }}-node{{ first .Values.nodes }}:8000
            - --home=/node
            - --key=/wallet/key
            - {{ printf "--url=%s" ($sellers.url | default (printf "http://{host}.%s:8000" $name)) | quote }}
            - --listen=0.0.0.0:8000
            - --yes
          {{- include "edgora.node.env" (list $ (mergeOverwrite (deepCopy (.Values.settings | default dict)) ($sellers.settings | default dict))) | trim | nindent 10 }}
          ports:
            - { name: rest, containerPort: 8000 }
          {{- include "edgora.node.probes" $ | nindent 10 }}
          resources: {{ toYaml (.Values.resources.seller | default .Values.resources.node) | nindent 12 }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: wallet, mountPath: /wallet, readOnly: true }
            - { name: home, mountPath: /node }
            - { name: tmp, mountPath: /tmp }
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: wallet
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        - name: secret
          secret:
            secretName: {{ required "sellers.secret is empty: name a Secret whose entry `key` is the key file that pays the stakes" $sellers.secret | quote }}
            defaultMode: 0440
        - name: tmp
          emptyDir: { sizeLimit: 256Mi }
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- include "edgora.node.claim" $ | nindent 2 }}
{{- end }}
