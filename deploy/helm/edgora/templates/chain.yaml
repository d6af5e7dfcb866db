{{- $rpc := ternary (printf "http://%s-chain:8545" .Release.Name) .Values.chain.rpc (.Values.trial | default false) }}
{{- if and .Values.chain.rpc .Values.chain.secret }}
{{- fail "chain.rpc and chain.secret are both set: keep one, as with --set chain.rpc=" }}
{{- else if $rpc }}
{{- if not (regexMatch "^https?://." $rpc) }}{{/* the schema's refusal would quote the URL */}}
{{- fail "chain.rpc must begin with http:// or https://" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-chain-rpc
  labels: {{ include "edgora.labels" (list $ "node") | nindent 4 }}
data:
  rpc: {{ b64enc $rpc }}
{{- else if not .Values.chain.secret }}
{{- fail "no chain: name a Secret whose key `rpc` has the JSON-RPC URL of the chain with the contract, --set chain.secret=NAME, or give the URL itself, --set chain.rpc=URL. For a trial with play money, --set trial=true" }}
{{- end }}
