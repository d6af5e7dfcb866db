# The whole platform: docker compose up. docs/compose.md says how to run it and how to change it.
#
# Nothing is published beyond 127.0.0.1. Every container runs as a user of its own with a read-only root, no capability
# and no way to gain one. Each node sees only its own secrets, and no secret is in this file or in an image.
# docs/reference/configuration.md lists the variables, such as the ports on the host.
#
# Only `genesis` reads the scenario's file. It stores what is in force in the volume `genesis`, and the other services
# follow that: one that an edit concerns ends, and the engine starts it again.
# A service with `attach: false` stays out of the terminal. `docker compose logs node0` shows its log.

name: edgora

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: ["/tmp:size=256m,mode=1777"]
  pids_limit: 256
  logging: { driver: json-file, options: { max-size: 10m, max-file: "3" } }

x-ours: &ours # no registry has our images. One service builds each, and every `up` brings it up to date
  <<: *hardened
  image: edgora-node
  pull_policy: never
  depends_on: &after-genesis
    genesis: { condition: service_completed_successfully }

x-build: &build
  context: .
  dockerfile: deploy/images/Dockerfile
  args:
    EXTRAS: ${EDGORA_EXTRAS:-}
    EDGORA_TORCH_INDEX: ${EDGORA_TORCH_INDEX-https://download.pytorch.org/whl/cpu} # empty: pip's own index

x-health: &health { interval: 30s, timeout: 10s, retries: 4 } # rare, because each check takes the engine some work

x-trace: &trace # off unless asked for; the images then need EDGORA_EXTRAS=trace (docs/observing.md)
  EDGORA_TRACE: ${EDGORA_TRACE:-off}
  EDGORA_TRACE_ENDPOINT: ${EDGORA_TRACE_ENDPOINT:-http://127.0.0.1:4318}

x-advice: &advice # so that a fix names commands of Compose: the node in which an operator's run, and the ledger's scenario
  EDGORA_COMPOSE_NODE: node0
  EDGORA_COMPOSE_SCENARIO: ${EDGORA_SCENARIO:-}

x-direct: &direct # the engine may hand its proxy to every container, and no proxy knows these names
  <<: *advice
  no_proxy: node0,node1,node2,node3,validators,chain,allocator,faults,.${COMPOSE_PROJECT_NAME}_default,${NO_PROXY:-}

x-client: &client
  <<: *direct
  EDGORA_NODE: http://node0:8000 http://node1:8000 http://node2:8000 http://node3:8000

x-pages: &pages # your own web pages, such as http://localhost:3000
  EDGORA_CORS_ORIGINS: ${EDGORA_CORS_ORIGINS:-}

x-hub: &hub # those without a value are your shell's, if it has them
  <<: *advice
  HF_HOME: /models/hub
  HF_TOKEN:
  HF_ENDPOINT:
  HF_HUB_DOWNLOAD_TIMEOUT:
  HF_HUB_ETAG_TIMEOUT:
  EDGORA_MODEL_CACHE: /models/converted

x-server: &server
  <<: *ours
  image: ${EDGORA_NODE_IMAGE:-edgora-node}
  attach: false
  restart: unless-stopped
  stop_grace_period: 30s # a node finishes or hands over its work
  depends_on:
    deployer: { condition: service_completed_successfully }
    redis: { condition: service_started }
  environment: &server-environment
    <<: [*trace, *direct]
    EDGORA_LIMITS__HISTORY_BYTES: ${EDGORA_LIMITS__HISTORY_BYTES:-2GiB}
    EDGORA_OWN_MODELS_DIR: /models/own # empty without the profile `models`, `vision` or `chat`
    EDGORA_ENVIRONMENTS: ${EDGORA_NODE_ENVIRONMENTS:-none} # these two are set by deploy/science.env
    EDGORA_APPROVED_ENVIRONMENTS: ${EDGORA_NODE_APPROVALS:-none}
    EDGORA_CONTAINERS_PER_MACHINE: 4 # each sells a quarter of the host's cores, and of its memory up to mem_limit
    EDGORA_HOST_NAMES: validators
    EDGORA_JOIN: ${EDGORA_JOIN:-}
    EDGORA_CORS_ORIGINS: >- # the board's page, as a browser on this host names it, may read /v1. So may yours
      ["http://127.0.0.1:${EDGORA_BOARD_PORT:-8080}", "http://localhost:${EDGORA_BOARD_PORT:-8080}"]
      ${EDGORA_CORS_ORIGINS:-}
  # Of the node itself. Whether the consortium can order anything is what /readyz says.
  healthcheck: { <<: *health, test: [CMD, /dist/healthy, "8000", /healthz], retries: 6 }
  mem_limit: ${EDGORA_NODE_MEMORY:-4g} # 4g holds the largest task
  pids_limit: 1024 # threads count: one for each slot, and a compiler has one for each core of the host

x-validator: &validator
  <<: *server
  entrypoint:
    - edgora
    - node
    - run
    - --follow
    - --links=node0:7000,node1:7000,node2:7000,node3:7000
    - --link-bind=0.0.0.0:7000
    - --listen=0.0.0.0:8000
    - --rpc=http://chain:8545
    - --redis=redis://redis:6379/0
  networks:
    default: { aliases: [validators] } # a name for any of those that run

services:
  genesis: # one shot: the keys and the genesis document at the first start, and your edits at each later one
    <<: *hardened
    image: edgora-node
    pull_policy: build
    build: { <<: *build, target: node }
    network_mode: none
    environment: *advice
    command:
      - genesis
      - --compose
      - --folder=/genesis
      - --homes=/nodes
      - --scenario=/scenario.toml
      - --network-url=http://node{i}:8000
      - --public-url=http://127.0.0.1:${EDGORA_NODE0_PORT:-8100}
      - --public-url=http://127.0.0.1:${EDGORA_NODE1_PORT:-8110}
      - --public-url=http://127.0.0.1:${EDGORA_NODE2_PORT:-8120}
      - --public-url=http://127.0.0.1:${EDGORA_NODE3_PORT:-8130}
    volumes: # `z` lets a container read a file of the host under SELinux
      - ./deploy/scenarios/${EDGORA_SCENARIO:-compose}.toml:/scenario.toml:ro,z
      - ./policies:/policies:ro,z # only for their names
      - genesis:/genesis
      - deployer:/nodes/deployer
      - node0:/nodes/node0
      - node1:/nodes/node1
      - node2:/nodes/node2
      - node3:/nodes/node3

  chain: # a development chain; its state is on a volume and survives a kill. It forgets old blocks
    <<: *hardened
    image: edgora-chain
    pull_policy: build
    build: { <<: *build, target: chain }
    attach: false
    command:
      - --host=0.0.0.0
      - --port=8545
      - --chain-id=31337
      - --no-cors
      - --base-fee=0 # these two make gas free, since the tasks are too small to pay for it
      - --gas-price=0
    environment:
      EDGORA_CHAIN_BLOCK_S: ${EDGORA_CHAIN_BLOCK_S:-}
      EDGORA_CHAIN_KEPT_BLOCKS: ${EDGORA_CHAIN_KEPT_BLOCKS:-}
    volumes: ["chain:/home/foundry"]
    restart: unless-stopped
    healthcheck: { <<: *health, test: [CMD, cast, block-number, --rpc-url, "http://127.0.0.1:8545"] }

  chain-door: # the chain's port on the host. It refuses strangers' web pages, which anvil would serve
    <<: *ours
    entrypoint: [python, -m, edgora.adapters.chain.door, "8545", chain]
    environment: *pages
    ports: ["127.0.0.1:${EDGORA_CHAIN_PORT:-8545}:8545"]
    restart: unless-stopped
    mem_limit: 128m
    healthcheck: { <<: *health, test: [CMD, /dist/healthy, "8545"] }

  deployer: # one shot: the contract, and play money for the validators and their faucets
    <<: *ours
    command: [deploy, --folder=/genesis, --homes=/nodes, "--rpc=http://chain:8545"]
    environment: *direct
    volumes: ["genesis:/genesis", "deployer:/nodes/deployer:ro"]
    depends_on:
      <<: *after-genesis
      chain: { condition: service_started } # it waits until the chain answers
      chain-door: { condition: service_started }

  redis: # the bus: what it forgets in a restart is proposed again
    <<: *hardened
    image: redis:8.8
    attach: false
    user: redis
    tmpfs: ["/data:size=64m,mode=1777"]
    entrypoint: [redis-server] # the image's own script would load modules that we do not need
    command: [--protected-mode, "no", --save, "", --appendonly, "no", --maxmemory, 48mb, --maxmemory-policy, volatile-ttl]
    restart: unless-stopped
    healthcheck: { <<: *health, test: [CMD, redis-cli, ping] }

  # EDGORA_NODE<i>_INDEX is the number of the server that runs as node<i>, if it has replaced another one.
  node0: # also fills the pool of rewards, and so is the one node that holds the deployer's key
    <<: *validator
    command: ["--index=${EDGORA_NODE0_INDEX:-0}", --faucet-key=/deployer/deployer.key]
    volumes:
      - genesis:/genesis:ro
      - models:/models:ro
      - environments:/environments:ro
      - node0:/node
      - deployer:/deployer:ro
    ports: ["127.0.0.1:${EDGORA_NODE0_PORT:-8100}:8000"]
  node1:
    <<: *validator
    command: ["--index=${EDGORA_NODE1_INDEX:-1}"]
    environment: { <<: *server-environment, EDGORA_COMPOSE_NODE: node1 }
    volumes: ["genesis:/genesis:ro", "models:/models:ro", "environments:/environments:ro", "node1:/node"]
    ports: ["127.0.0.1:${EDGORA_NODE1_PORT:-8110}:8000"]
  node2:
    <<: *validator
    command: ["--index=${EDGORA_NODE2_INDEX:-2}"]
    environment: { <<: *server-environment, EDGORA_COMPOSE_NODE: node2 }
    volumes: ["genesis:/genesis:ro", "models:/models:ro", "environments:/environments:ro", "node2:/node"]
    ports: ["127.0.0.1:${EDGORA_NODE2_PORT:-8120}:8000"]
  node3:
    <<: *validator
    command: ["--index=${EDGORA_NODE3_INDEX:-3}"]
    environment: { <<: *server-environment, EDGORA_COMPOSE_NODE: node3 }
    volumes: ["genesis:/genesis:ro", "models:/models:ro", "environments:/environments:ro", "node3:/node"]
    ports: ["127.0.0.1:${EDGORA_NODE3_PORT:-8130}:8000"]

  seller: # a server without a vote: docker compose up --detach --scale seller=3 seller. Each stakes play money
    <<: *server
    scale: 0
    entrypoint: [edgora, node, join, "http://validators:8000"]
    command:
      - --home=/node
      - --url=http://{host}.${COMPOSE_PROJECT_NAME}_default:8000
      - --rpc=http://chain:8545
      - --yes
    environment:
      <<: *server-environment
      EDGORA_COMPOSE_NODE: seller
      EDGORA_ADVERT__ASK: ${EDGORA_SELLER_ASK:-0.01} # below the validators', so that sellers get work
      EDGORA_ENVIRONMENTS: none # native tasks go only to servers that a quorum has admitted
    volumes: ["models:/models:ro", /node] # without a name, each has a volume of its own

  allocator: # the only image with solvers and torch; one worker process for each node
    <<: *ours
    image: edgora-allocator
    pull_policy: build
    build: { <<: *build, target: allocator }
    command: [allocators, --scenario=/genesis, "--redis=redis://redis:6379/0", --host=0.0.0.0, --jobs=/jobs]
    ports: ["127.0.0.1:${EDGORA_ALLOCATOR_PORT:-8190}:8190"]
    environment:
      <<: [*trace, *client, *pages]
      EDGORA_HOST_NAMES: allocator # as the fleet, the board and Prometheus call it; other names are refused
      EDGORA_ALLOCATOR_TOKEN: ${EDGORA_ALLOCATOR_TOKEN:-}
    volumes: ["genesis:/genesis:ro", "./policies:/policies:ro,z", "jobs:/jobs"]
    depends_on:
      <<: *after-genesis
      redis: { condition: service_started }
    restart: unless-stopped
    stop_grace_period: 40s # a running job writes its checkpoint
    mem_limit: 5500m # the workers, and 2 GiB each for a job and a short request
    pids_limit: 1024
    healthcheck: { <<: *health, test: [CMD, /dist/healthy, "8190", /healthz] }

  board: # the live page; it holds no user's key, and all it shows comes from the nodes' public REST
    <<: *ours
    image: ${EDGORA_NODE_IMAGE:-edgora-node}
    attach: false
    command:
      - board
      - --inside
      - --model=classify
      - --listen=0.0.0.0:8080
      - --allocator=http://allocator:8190
      - --chain-rpc=http://127.0.0.1:${EDGORA_CHAIN_PORT:-8545}
      - --scenario=${EDGORA_SCENARIO:-compose}
      - --faults=${EDGORA_FAULTS_URL:-}
    ports: ["127.0.0.1:${EDGORA_BOARD_PORT:-8080}:8080"]
    environment:
      <<: [*client, *pages]
      EDGORA_MODEL_CACHE: /models/converted
      EDGORA_HOST_NAMES: ${EDGORA_HOST_NAMES:-}
    volumes: ["models:/models:ro"]
    networks: [default, faults]
    restart: unless-stopped
    mem_limit: 256m
    healthcheck: { <<: *health, test: [CMD, /dist/healthy, "8080", /healthz] }

  gateway: # plain REST for curl. It needs no token: its key is a new one, with play money, and only loopback leads here
    <<: *ours
    image: ${EDGORA_NODE_IMAGE:-edgora-gateway}
    attach: false
    command: [gateway, --play, --inside, --published-on-loopback, --folder=/gateway, "--listen=0.0.0.0:8070"]
    ports: ["127.0.0.1:${EDGORA_GATEWAY_PORT:-8070}:8070"]
    environment: { <<: [*client, *pages] }
    volumes: ["gateway:/gateway"] # its key and jobs, with their inputs and results unencrypted: this is the user's side
    tmpfs: ["/tmp:size=1g,mode=1777"] # the files of forms wait here
    depends_on:
      <<: *after-genesis # a request waits for the nodes
      gateway-image: { condition: service_started }
      chat-models: { condition: service_completed_successfully, required: false }
    restart: unless-stopped
    stop_grace_period: 15s # it cancels the jobs whose callers cannot come back
    mem_limit: 3g
    healthcheck: { <<: *health, test: [CMD, /dist/healthy, "8070", /healthz] }

  gateway-image: # never runs. If `gateway` built its image, that would replace the one that EDGORA_NODE_IMAGE names
    <<: *ours
    image: edgora-gateway
    pull_policy: build
    build: { <<: *build, target: gateway }
    scale: 0

  fleet: # one shot: the scenario's devices send their tasks. Again: docker compose run --rm --no-deps fleet
    <<: *ours
    image: edgora-fleet
    pull_policy: build
    build: { <<: *build, target: fleet }
    command:
      - fleet
      - --inside
      - --scenario=/genesis
      - --allocator=http://allocator:8190
      - |-
        --tour=Edgora is running. Open the live page: http://127.0.0.1:${EDGORA_BOARD_PORT:-8080}
          send a task by REST    http://127.0.0.1:${EDGORA_GATEWAY_PORT:-8070}/docs
          the papers' solvers    http://127.0.0.1:${EDGORA_ALLOCATOR_PORT:-8190}/docs
          server 0               http://127.0.0.1:${EDGORA_NODE0_PORT:-8100}/docs
          Ethereum's JSON-RPC    http://127.0.0.1:${EDGORA_CHAIN_PORT:-8545}
          a server's JSON log    docker compose logs node0
    environment: &fleet-environment
      <<: [*trace, *client]
      EDGORA_ALLOCATOR_TOKEN: ${EDGORA_ALLOCATOR_TOKEN:-}
      EDGORA_FLEET_MINUTES: ${EDGORA_FLEET_MINUTES:-} # empty: the scenario's 80 tasks and no more
      EDGORA_FLEET_RATE: ${EDGORA_FLEET_RATE:-}
      EDGORA_JOBS_DIR: /jobs
    volumes: &fleet-volumes ["genesis:/genesis:ro", "./policies:/policies:ro,z", "jobs:/jobs:ro"]
    depends_on: [node0, node1, node2, node3] # it starts them, and then waits only for a quorum

  city: # further devices, which keep the platform alive once `fleet` has ended; for quiet, `docker compose stop city`
    <<: *ours
    image: edgora-fleet
    attach: false
    command: [fleet, --ongoing, --inside, --scenario=/genesis, "--allocator=http://allocator:8190"]
    environment: *fleet-environment # so that it knows how long to wait
    volumes: *fleet-volumes
    depends_on: [fleet]
    restart: unless-stopped
    stop_grace_period: 5s # its tasks cost play money
    mem_limit: 1g

  science: # profile `science` (deploy/science.env): runs all nodes' native tasks, with no key and no network
    <<: *ours
    profiles: [science]
    image: edgora-science
    pull_policy: build
    build: { <<: *build, target: science }
    command: [runtime, serve, science, --socket=/environments/science]
    network_mode: none
    volumes: ["environments:/environments"]
    restart: unless-stopped
    shm_size: ${EDGORA_SCIENCE_MEMORY:-12g} # the tasks' files
    mem_limit: ${EDGORA_SCIENCE_MEMORY:-12g} # what the four nodes sell

  models: &models # profile `vision` (deploy/vision.env), one shot: downloads the scenario's models, which the nodes then take
    <<: *ours
    profiles: [vision]
    image: edgora-native
    pull_policy: build
    build: { <<: *build, target: native }
    command: [model, install, --scenario=/genesis, --folder=/models/own]
    environment: *hub
    volumes: ["genesis:/genesis:ro", "models:/models"]
    mem_limit: 3g

  ready-models: # profile `models`, one shot: the same for the three ready models, under any scenario (docs/compose.md)
    <<: *models
    profiles: [models]
    command: [model, install, classify, detect, embed, --folder=/models/own]

  chat-models: # profile `chat` (deploy/chat.env), one shot: downloads and converts the models for chat and speech
    <<: *hardened
    profiles: [chat]
    image: edgora-chat
    pull_policy: build
    build: { <<: *build, target: chat }
    command: [model, install, chat, transcribe, --folder=/models/own]
    environment:
      <<: *hub
      EDGORA_CHAT_MODEL: ${EDGORA_CHAT_MODEL:-}
      EDGORA_SPEECH_MODEL: ${EDGORA_SPEECH_MODEL:-}
    volumes: ["models:/models"]
    mem_limit: 16g # converting takes several times a model's size

  faults: # profile `faults` (deploy/faults.env): the one container that reaches the engine; only the board reaches it
    <<: *ours
    profiles: [faults]
    user: "0:0" # the owner of the engine's socket; without a capability there is nothing else that root may do here
    security_opt: ["no-new-privileges:true", "label:disable"] # SELinux would keep it from that socket
    command:
      - faults
      - --project=${COMPOSE_PROJECT_NAME}
      - --scenario=/genesis
      - --listen=0.0.0.0:8090
      - --name=faults
      - --name=127.0.0.1
    volumes: ["genesis:/genesis:ro", "/var/run/docker.sock:/var/run/docker.sock"]
    networks: [faults]
    restart: unless-stopped
    mem_limit: 256m
    healthcheck: { <<: *health, test: [CMD, /dist/healthy, "8090", /healthz] }

  prometheus: # profile `obs`: metrics of nodes and allocators, recording rules and alerts (docs/observing.md)
    <<: *hardened
    profiles: [obs]
    image: prom/prometheus:v2.53.3
    attach: false
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=7d
      - --storage.tsdb.retention.size=1GB
    volumes: ["./deploy/prometheus:/etc/prometheus:ro,z", "prometheus:/prometheus"]
    ports: ["127.0.0.1:${EDGORA_PROMETHEUS_PORT:-9090}:9090"]
    restart: unless-stopped
    mem_limit: 512m
    healthcheck: { <<: *health, test: [CMD, promtool, query, instant, "http://127.0.0.1:9090", "vector(1)"] }

  # These never run. They keep the Dockerfile's base images on this host: otherwise BuildKit asks a registry at each `up`.
  base-python:
    image: python:3.14-slim-trixie
    scale: 0
  base-foundry:
    image: ghcr.io/foundry-rs/foundry:v1.7.1
    scale: 0

volumes:
  environments:
  gateway:
  genesis:
  jobs:
  models:
  deployer:
  chain:
  node0:
  node1:
  node2:
  node3:
  prometheus:

networks:
  faults: # board and sidecar, nobody else, and no way out
    internal: true
