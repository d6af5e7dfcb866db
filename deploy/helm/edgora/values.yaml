# Settings of the chart. docs/clusters.md says how to begin; values.schema.json checks them.

chain:
  rpc: "" # JSON-RPC URL of the chain that has the contract: every node needs it

genesis:
  configMap: edgora-genesis # made from the folder `genesis`, after `edgora deploy`
  members: 4 # servers in the genesis document, wherever they run
  signatures: "" # a ConfigMap of the folder `genesis/agreed`, if each member drew its own keys

nodes: [0, 1, 2, 3] # the servers that run here; server i has its keys in the Secret RELEASE-node<i>

images: # a release's images.txt has their digests
  node: "" # default: edgora-node with the chart's appVersion
  allocator: "" # default: edgora-allocator with the chart's appVersion
  redis: redis:7.0-bookworm
imagePullSecrets: []

storage:
  size: 20Gi # of each node: its log, ledger, sealed inputs, files and results
  className: "" # default: the cluster's

settings: # of every node: docs/reference/configuration.md
  EDGORA_ADVERT__CORES: "1" # as many as resources.node requests: a pod sees all cores of its machine
  EDGORA_LIMITS__FILE_BYTES: "5368709120" # 5 GiB, so that all quotas fit storage.size

resources:
  node: { requests: { cpu: 1, memory: 4Gi }, limits: { memory: 4Gi } } # a node sells what fits its limit; 4Gi holds the largest task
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
