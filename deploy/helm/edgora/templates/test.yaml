{{- $wallet := (.Values.test).secret }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  labels: {{ include "edgora.podLabels" (list $ "test") | nindent 4 }}
  annotations:
    helm.sh/hook: test
spec: {{ include "edgora.pod" $ | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: test
      image: {{ include "edgora.node.image" $ }}
      command:
        - sh
        - -ec
        - |
          {{- if or .Values.trial $wallet }}
          echo '{"a": [[6]], "b": [[7]]}' |
            edgora submit - --kernel matmul --key /tmp/wallet.key --out /tmp/product.json --settled --yes
          grep -w 42 /tmp/product.json
          {{- else }}
          edgora status --spare 0
          echo "no task was sent: name a wallet that pays for it in test.secret"
          {{- end }}
      env:
        - {{ include "edgora.nodeUrls" $ }}
      resources: {{ toJson $.Values.resources.job }}
      {{- include "edgora.container" $ | nindent 6 }}
      volumeMounts:
        - { name: tmp, mountPath: /tmp }
        {{- if $wallet }}
        - { name: wallet, mountPath: /tmp/wallet.key, subPath: key, readOnly: true }
        {{- end }}
  volumes:
    - { name: tmp, emptyDir: { sizeLimit: 64Mi } }
    {{- with $wallet }}
    - { name: wallet, secret: { secretName: {{ quote . }}, defaultMode: 0440, items: [{ key: key, path: key }] } }
    {{- end }}
