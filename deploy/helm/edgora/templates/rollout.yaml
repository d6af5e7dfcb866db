{{- $name := printf "%s-rollout" .Release.Name }}
{{- $sets := list }}
{{- $pods := list }}
{{- range .Values.nodes }}
{{- $sets = append $sets (printf "%s-node%d" $.Release.Name (int .)) }}
{{- $pods = append $pods (printf "%s-node%d-0" $.Release.Name (int .)) }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "rollout") | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "rollout") | nindent 4 }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: {{ toJson $sets }}, verbs: [get] }
  - { apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [get, delete] }
  - { apiGroups: [""], resources: [pods/eviction], resourceNames: {{ toJson $pods }}, verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "rollout") | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }} }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "rollout") | nindent 4 }}
data:
  rollout.py: | {{- .Files.Get "rollout.py" | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{ include "edgora.labels" (list $ "rollout") | nindent 4 }}
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400 # Helm does not remove a hook when it uninstalls
  template:
    metadata:
      labels: {{ include "edgora.podLabels" (list $ "rollout") | nindent 8 }}
    spec: {{ include "edgora.pod" $ | nindent 6 }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: rollout
          image: {{ include "edgora.node.image" $ }} # if it cannot be pulled, no node is touched
          command: [python, -I, /rollout/rollout.py]
          args:
            - {{ .Release.Namespace | quote }}
            - /rollout
            - {{ (.Values.rollout).patienceSeconds | default 600 | int | quote }}
            {{- range $sets }}
            - {{ . }}=http://{{ . }}:8000
            {{- end }}
          resources: {{ with .Values.resources.job }}{{ toJson . }}{{ else }}{ requests: { cpu: 50m, memory: 64Mi }, limits: { memory: 64Mi } }{{ end }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: rollout, mountPath: /rollout, readOnly: true }
      volumes:
        - name: rollout
          projected:
            sources:
              - configMap: { name: {{ $name }} }
              - configMap: { name: kube-root-ca.crt }
              - serviceAccountToken: { path: token }
