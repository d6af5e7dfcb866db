# Settings of the chart. docs/clusters.md says how to begin; values.schema.json checks them.

trial: false # the whole platform with a development chain and play money. `helm uninstall` deletes its volumes

chain: # the JSON-RPC URL of the chain that has the contract. Give one of the two
  secret: "" # a Secret of yours with the URL under the key `rpc`
  rpc: "" # the URL itself: the chart makes the Secret, and Helm keeps the URL among the release's values

genesis:
  configMap: edgora-genesis # made from the folder `genesis`, after `edgora deploy`
  members: 4 # servers in the genesis document, wherever they run
  signatures: "" # a ConfigMap of the folder `genesis/agreed`, if each member drew its own keys

nodes: [0, 1, 2, 3] # the servers that run here; server i has its keys in the Secret RELEASE-node<i>
paused: [] # those of `nodes` whose pod only holds the volume, for `edgora node export` and `import`

sellers: # servers without a vote. What this file says of every node holds for them too
  replicas: 0 # each pays a stake at its first start, and keeps its keys in its volume. null: an autoscaler of yours decides
  autoscaling:
    maxReplicas: 0 # above 0, a HorizontalPodAutoscaler keeps between `replicas` (at least 1) and so many
    cpuPercent: 70 # of the requested cores
  secret: "" # a Secret of yours whose entry `key` is the key file of the wallet that pays the stakes and owns the earnings
  url: "" # where validators reach a seller; {host} is its pod's name. Default: inside this namespace
  settings: {} # those that differ from `settings`
  # nodeSelector, tolerations, affinity, priorityClassName and podLabels may be given here too, for sellers alone

gateway: # plain REST. It runs with `enabled: true`, which is the default in a trial
  secret: "" # a Secret of yours whose entry `key` is the key file of the wallet that pays. A trial needs none
  tokenSecret: "" # a Secret of yours whose entry `token` callers must present. Without one, a trial's is only for port-forward
  limit: "" # the most to spend between two starts, such as 0.1ether
  names: [] # its host names outside the cluster

board: # the live page. It runs with `enabled: true`, which is the default in a trial
  names: [] # its host names outside the cluster

fleet: {} # a trial's simulated phones; `enabled: false` stops them

science: # validators run numpy and the like natively, so users' code reaches the machine's kernel: docs/sandbox.md
  enabled: false
  runAsUser: 0 # must differ from the node's; 0: the next id

models: [] # what `edgora model install` installs before a node starts, such as classify. The volume keeps them

test:
  secret: "" # like gateway.secret, for the task of `helm test`. A trial needs none

images:
  node: "" # default: edgora-node with the chart's appVersion, or edgora-native if there are `models`
  allocator: "" # default: edgora-allocator with the chart's appVersion
  fleet: "" # default: edgora-fleet, likewise
  science: "" # default: edgora-science, likewise
  chain: ghcr.io/foundry-rs/foundry:v1.7.1
  redis: redis:8.8
imagePullSecrets: []

storage:
  size: 20Gi # of each node: its log, ledger, sealed inputs, files and results. Fixed once installed
  gateway: 10Gi # its jobs, with their inputs and results unencrypted
  jobs: 5Gi # the allocator's
  className: "" # default: the cluster's

nodeSelector: {} # these six are for every pod
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podSecurityContext: # any ids work. Set the three to null if the cluster assigns them, as OpenShift does
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  runAsNonRoot: true
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

service: {} # `type` and `annotations` of each node's Service

settings: # of every node: docs/reference/configuration.md
  EDGORA_LIMITS__FILE_BYTES: "5368709120" # 5 GiB, so that all quotas fit storage.size

env: [] # of every node, as in a container: HTTPS_PROXY, SSL_CERT_FILE, or a setting from a Secret
envFrom: []
volumes: [] # of every node, as in a pod: a private authority's certificate, say
volumeMounts: []
podAnnotations: {} # of every node; a change restarts them one at a time

rollout:
  patienceSeconds: 600 # how long an upgrade waits for one node, as long as the startup probe does

# Traefik (className: traefik) limits no bodies and buffers nothing, so it needs no annotations. For slow uploads, start it
# with --entryPoints.websecure.transport.respondingTimeouts.readTimeout=300s.
ingress:
  host: "" # such as node{i}.example.org, as in --public-url; default: no Ingress
  className: ""
  tlsSecret: "" # with a certificate for all these hosts
  annotations: # for clusters that still have ingress-nginx, which is archived
    nginx.ingress.kubernetes.io/proxy-body-size: 64m # the largest module
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off" # nodes have their own limits for uploads
    nginx.ingress.kubernetes.io/proxy-buffering: "off" # event streams
    nginx.ingress.kubernetes.io/proxy-read-timeout: "300" # a request may wait for its task

resources:
  # A node sells the cores of its limit, or else of its request. In a trial, these default requests shrink to 100m and
  # 384Mi, and a node without a limit then sells a quarter of its machine.
  node: { requests: { cpu: 1, memory: 4Gi }, limits: { memory: 4Gi } } # a node sells what fits its limit; 4Gi holds the largest task
  seller: {} # default: as for a node
  science: {} # default: as for a node
  allocatorWithJobs: { requests: { cpu: 200m, memory: 1Gi }, limits: { memory: 5500Mi } } # replaces `allocator` in a trial, or with a token
  allocator: { requests: { cpu: 500m, memory: 512Mi }, limits: { memory: 2Gi } }
  redis: { requests: { cpu: 50m, memory: 32Mi }, limits: { memory: 96Mi } }
  gateway: { requests: { cpu: 100m, memory: 256Mi }, limits: { memory: 3Gi } }
  board: { requests: { cpu: 25m, memory: 96Mi }, limits: { memory: 256Mi } } # also of the door to a trial's chain
  chain: { requests: { cpu: 100m, memory: 128Mi }, limits: { memory: 1Gi } }
  fleet: { requests: { cpu: 50m, memory: 256Mi }, limits: { memory: 1Gi } }
  job: { requests: { cpu: 50m, memory: 64Mi }, limits: { memory: 512Mi } } # the rollout, a trial's genesis and `helm test`

allocators:
  enabled: true # without them every round is won by the built-in greedy policy
  scenario: "" # text of the scenario file that the consortium was made from; default: that in genesis.configMap. A trial is founded from it, or from compose's
  tokenSecret: "" # a Secret of yours whose entry `token` callers must present. It switches on the Service, solvers and jobs

trace:
  endpoint: "" # URL of an OpenTelemetry collector; the images need the extra `trace`

networkPolicies: true # who may reach what; a cluster without a network plugin that knows them ignores them

monitoring: # PodMonitors and a PrometheusRule, for the Prometheus Operator. The rules expect one consortium in a Prometheus
  enabled: false
  labels: {} # by which your Prometheus selects them
  namespace: monitoring # Prometheus's, which the network policies of a trial, and of allocators without a token, admit

grafana:
  dashboard: true # a ConfigMap with the label that Grafana's sidecar looks for
  label: grafana_dashboard
