{{- if .Values.trial }}
{{- $release := .Release.Name }}
{{- $outside := dict "chain.rpc" .Values.chain.rpc "chain.secret" .Values.chain.secret "genesis.signatures" .Values.genesis.signatures "ingress.host" (.Values.ingress).host }}
{{- $_ := set $outside "genesis.configMap" (ne .Values.genesis.configMap "edgora-genesis") }}
{{- $_ := set $outside "service.type" (ne ((.Values.service).type | default "ClusterIP") "ClusterIP") }}
{{- $_ := set $outside "networkPolicies" (not .Values.networkPolicies) }}
{{- $given := list }}
{{- range $key, $value := $outside }}{{ if $value }}{{ $given = append $given $key }}{{ end }}{{ end }}
{{- with $given }}
{{- fail (printf "a trial has its own chain and genesis, and gives play money to whoever reaches it. Leave out %s, or trial=true" (join ", " .)) }}
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,43}$" $release) }}
{{- fail (printf "the release's name %s cannot begin a host name: start with a letter, and use at most 44 letters, digits and hyphens" $release) }}
{{- end }}
{{- if not (lookup "v1" "ServiceAccount" .Release.Namespace (printf "%s-genesis" $release)) }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if regexMatch (printf "^(home-%s-(node[0-9]+|seller|gateway|chain)-[0-9]+|%s-jobs)$" $release $release) .metadata.name }}
{{- fail (printf "the volume %s is of an earlier consortium, and a trial would delete it in the end: take another release name or namespace" .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
{{ include "edgora.metadata" (list $ "genesis") }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "edgora.metadata" (list $ "genesis") }}
rules:
  - { apiGroups: [""], resources: [secrets, configmaps], verbs: [create] }
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ include "edgora.genesis" $ }}], verbs: [get] }
  - { apiGroups: [""], resources: [services], resourceNames: [{{ $release }}-chain], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "edgora.metadata" (list $ "genesis") }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $release }}-genesis }
subjects:
  - { kind: ServiceAccount, name: {{ $release }}-genesis, namespace: {{ .Release.Namespace | quote }} }
---
apiVersion: v1
kind: ConfigMap
{{ include "edgora.metadata" (list $ "founding") }}
data:
  found_trial.py: | {{- .Files.Get "found_trial.py" | nindent 4 }}
  scenario.toml: {{ .Values.allocators.scenario | quote }}
---
apiVersion: batch/v1
kind: Job # no hook, because --wait would first wait for the nodes
metadata:
  name: {{ $release }}-genesis-{{ .Release.Revision }} # a Job cannot be changed, and an upgrade may repair a failed one
  labels: {{ include "edgora.labels" (list $ "genesis") | nindent 4 }}
spec:
  {{- include "edgora.template" (list $ "genesis") | nindent 2 }}
      serviceAccountName: {{ $release }}-genesis
      restartPolicy: Never
      containers:
        - name: genesis
          image: {{ include "edgora.node.image" $ }}
          command: [python, -I, /founding/found_trial.py]
          args:
            - {{ .Release.Namespace | quote }}
            - /founding
            - {{ $release | quote }}
            - --scenario={{ if .Values.allocators.scenario }}/founding/scenario.toml{{ else }}compose{{ end }}
            - --set=consortium.nodes={{ .Values.genesis.members }}
            - --network-url=http://{{ $release }}-node{i}:8000
            {{- range until (int .Values.genesis.members) }}
            - --public-url=http://{{ $release }}-node{{ . }}.{{ $.Release.Namespace }}.svc:8000
            {{- end }}
          resources: {{ toJson $.Values.resources.job }}
          {{- include "edgora.container" $ | nindent 10 }}
          volumeMounts:
            - { name: founding, mountPath: /founding, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: { medium: Memory, sizeLimit: 16Mi } }
        - name: founding
          projected:
            sources:
              - configMap: { name: {{ $release }}-founding }
              - configMap: { name: kube-root-ca.crt }
              - serviceAccountToken: { path: token }
{{- end }}
