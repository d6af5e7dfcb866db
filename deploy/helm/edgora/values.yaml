# Settings of the chart. docs/clusters.md says how to begin; values.schema.json checks them.

chain: # the JSON-RPC URL of the chain that has the contract. Give one of the two
  secret: "" # a Secret of yours with the URL under the key `rpc`
  rpc: "" # the URL itself: the chart makes the Secret, and Helm keeps the URL among the release's values

genesis:
  configMap: edgora-genesis # made from the folder `genesis`, after `edgora deploy`
  members: 4 # servers in the genesis document, wherever they run
  signatures: "" # a ConfigMap of the folder `genesis/agreed`, if each member drew its own keys

nodes: [0, 1, 2, 3] # the servers that run here; server i has its keys in the Secret RELEASE-node<i>

sellers: # servers without a vote. What this file says of every node holds for them too
  replicas: 0 # each pays a stake at its first start, and keeps its keys in its volume
  secret: "" # a Secret of yours whose entry `key` is the key file of the wallet that pays the stakes and owns the earnings
  url: "" # where validators reach a seller; {host} is its pod's name. Default: inside this namespace
  settings: {} # those that differ from `settings`

images: # a release's images.txt has their digests
  node: "" # default: edgora-node with the chart's appVersion
  allocator: "" # default: edgora-allocator with the chart's appVersion
  redis: redis:7.0-bookworm
imagePullSecrets: []

storage:
  size: 20Gi # of each node: its log, ledger, sealed inputs, files and results. Fixed once installed
  className: "" # default: the cluster's

settings: # of every node: docs/reference/configuration.md
  EDGORA_ADVERT__CORES: "1" # as many as resources.node requests: a pod sees all cores of its machine
  EDGORA_LIMITS__FILE_BYTES: "5368709120" # 5 GiB, so that all quotas fit storage.size

env: [] # of every node, as in a container: HTTPS_PROXY, SSL_CERT_FILE, or a setting from a Secret
envFrom: []
volumes: [] # of every node, as in a pod: a private authority's certificate, say
volumeMounts: []
podAnnotations: {} # of every node; a change restarts them one at a time

rollout:
  patienceSeconds: 600 # how long an upgrade waits for one node, as long as the startup probe does

ingress:
  host: "" # such as node{i}.example.org, as in --public-url; default: no Ingress
  className: ""
  tlsSecret: "" # with a certificate for all these hosts
  annotations: # these are for ingress-nginx; another controller needs the same in its own words
    nginx.ingress.kubernetes.io/proxy-body-size: 64m # the largest module
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off" # nodes have their own limits for uploads
    nginx.ingress.kubernetes.io/proxy-buffering: "off" # event streams
    nginx.ingress.kubernetes.io/proxy-read-timeout: "300" # a request may wait for its task

resources:
  node: { requests: { cpu: 1, memory: 4Gi }, limits: { memory: 4Gi } } # a node sells what fits its limit; 4Gi holds the largest task
  seller: {} # default: as for a node
  allocator: { requests: { cpu: 500m, memory: 512Mi }, limits: { memory: 2Gi } }
  redis: { requests: { cpu: 50m, memory: 32Mi }, limits: { memory: 96Mi } }

allocators:
  enabled: true # without them every round is won by the built-in greedy policy
  scenario: "" # text of the scenario file that the consortium was made from; default: the small city

trace:
  endpoint: "" # URL of an OpenTelemetry collector; the images need the extra `trace`

networkPolicies: true # who may reach what; a cluster without a network plugin that knows them ignores them

grafana:
  dashboard: true # a ConfigMap with the label that Grafana's sidecar looks for
  label: grafana_dashboard
