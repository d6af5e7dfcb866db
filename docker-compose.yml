# The whole platform: docker compose up --build
#
# Nothing is published beyond 127.0.0.1. Every container runs as a user of its own with a read-only root, no capability
# and no way to gain one; each node sees its own secrets only, and no secret is in this file or in an image. Host ports
# are settings: EDGORA_GATEWAY_PORT, EDGORA_BOARD_PORT, EDGORA_NODE0_PORT .. EDGORA_NODE3_PORT, EDGORA_CHAIN_PORT,
# EDGORA_ALLOCATOR_PORT, EDGORA_PROMETHEUS_PORT.
# EDGORA_SCENARIO=paper-tcr runs one paper's own system; likewise for mta, baas, dpe and privacy (docs/papers.md).
# EDGORA_NODE<i>_INDEX is the number of the server that runs as node<i>, if it replaced another one.
# Health checks are rare, because each takes the engine about 0.16 s of a processor. Only the fleet waits for one.
# docs/operating.md says how to run it.

name: edgora

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: ["/tmp:size=256m,mode=1777"]
  pids_limit: 256
  logging: { driver: json-file, options: { max-size: 10m, max-file: "3" } }

x-build: &build
  context: .
  dockerfile: deploy/images/Dockerfile
  args:
    EXTRAS: ${EDGORA_EXTRAS:-}
    EDGORA_TORCH_INDEX: ${EDGORA_TORCH_INDEX-https://download.pytorch.org/whl/cpu} # empty: pip's own index

x-trace: &trace # off unless asked for; the images then need EDGORA_EXTRAS=trace (docs/observing.md)
  EDGORA_TRACE: ${EDGORA_TRACE:-off}
  EDGORA_TRACE_ENDPOINT: ${EDGORA_TRACE_ENDPOINT:-http://127.0.0.1:4318}

x-direct: &direct # the engine may hand its proxy to every container, and no proxy knows these names
  no_proxy: node0,node1,node2,node3,chain,allocator,faults,.${COMPOSE_PROJECT_NAME}_default,${NO_PROXY:-}

x-pages: &pages # your own web pages, such as http://localhost:3000
  EDGORA_CORS_ORIGINS: ${EDGORA_CORS_ORIGINS:-}

x-hub: &hub # those without a value are your shell's, if it has them
  HF_HOME: /models/hub
  HF_TOKEN:
  HF_ENDPOINT:
  HF_HUB_DOWNLOAD_TIMEOUT:
  HF_HUB_ETAG_TIMEOUT:
  EDGORA_MODEL_CACHE: /models/converted

x-node: &node
  <<: *hardened
  image: ${EDGORA_NODE_IMAGE:-edgora-node}
  restart: unless-stopped
  stop_grace_period: 30s # a node finishes or hands over its work
  depends_on:
    deployer: { condition: service_completed_successfully }
    redis: { condition: service_started }
  entrypoint:
    - edgora
    - node
    - run
    - --links=node0:7000,node1:7000,node2:7000,node3:7000
    - --link-bind=0.0.0.0:7000
    - --listen=0.0.0.0:8000
    - --rpc=http://chain:8545
    - --redis=redis://redis:6379/0
  environment: &node-environment
    <<: [*trace, *direct]
    EDGORA_LIMITS__HISTORY_BYTES: ${EDGORA_LIMITS__HISTORY_BYTES:-2GiB}
    EDGORA_OWN_MODELS_DIR: /models/own # empty without the profile `vision` or `chat`
    EDGORA_ENVIRONMENTS: ${EDGORA_NODE_ENVIRONMENTS:-none} # these two are set by deploy/science.env
    EDGORA_APPROVED_ENVIRONMENTS: ${EDGORA_NODE_APPROVALS:-none}
    EDGORA_CONTAINERS_PER_MACHINE: 4 # each sells a quarter of the host's cores, and of its memory up to mem_limit
    # The board's page, as a browser on this host names it, may read /v1. So may yours.
    EDGORA_CORS_ORIGINS: '["http://127.0.0.1:${EDGORA_BOARD_PORT:-8080}", "http://localhost:${EDGORA_BOARD_PORT:-8080}"] ${EDGORA_CORS_ORIGINS:-}'
  healthcheck: # of the node itself; whether the consortium can order anything now is what /readyz says
    test: ["CMD", "python", "-I", "-S", "-c", "import socket as s; c = s.create_connection(('127.0.0.1', 8000), 3); c.sendall(b'GET /healthz HTTP/1.0\\r\\n\\r\\n'); assert b' 200 ' in c.recv(64)"]
    interval: 15s
    timeout: 10s
    retries: 12
  mem_limit: ${EDGORA_NODE_MEMORY:-4g} # 4g holds the largest task
  pids_limit: 1024 # threads count: one for each slot, and a compiler has one for each core of the host

x-health: &health { interval: 30s, timeout: 10s, retries: 4 }

services:
  genesis: # one shot: keys into each node's own volume, the genesis document into a shared one; again: nothing
    <<: *hardened
    image: edgora-node
    build: { <<: *build, target: node }
    network_mode: none
    command:
      - genesis
      - --folder=/genesis
      - --homes=/nodes
      - --scenario=/scenario.toml
      - --network-url=http://node{i}:8000
      - --public-url=http://127.0.0.1:${EDGORA_NODE0_PORT:-8100}
      - --public-url=http://127.0.0.1:${EDGORA_NODE1_PORT:-8110}
      - --public-url=http://127.0.0.1:${EDGORA_NODE2_PORT:-8120}
      - --public-url=http://127.0.0.1:${EDGORA_NODE3_PORT:-8130}
    volumes:
      - ./deploy/scenarios/${EDGORA_SCENARIO:-compose}.toml:/scenario.toml:ro
      - genesis:/genesis
      - deployer:/nodes/deployer
      - node0:/nodes/node0
      - node1:/nodes/node1
      - node2:/nodes/node2
      - node3:/nodes/node3

  chain: # a development chain; its state is on a volume and survives a kill. It restarts to forget old blocks
    <<: *hardened
    image: ghcr.io/foundry-rs/foundry:v1.7.1
    entrypoint: [bash, /keep_anvil.sh, /home/foundry/anvil.json, anvil]
    command: [--host=0.0.0.0, --port=8545, --chain-id=31337, --no-cors]
    environment:
      EDGORA_CHAIN_BLOCK_S: ${EDGORA_CHAIN_BLOCK_S:-}
      EDGORA_CHAIN_KEPT_BLOCKS: ${EDGORA_CHAIN_KEPT_BLOCKS:-}
    volumes: ["chain:/home/foundry", "./services/edgora/adapters/keep_anvil.sh:/keep_anvil.sh:ro"]
    restart: unless-stopped
    healthcheck:
      <<: *health
      test: ["CMD", "cast", "block-number", "--rpc-url", "http://127.0.0.1:8545"]

  chain-door: # the chain's port on the host. It refuses strangers' web pages, which anvil would serve
    <<: *hardened
    image: edgora-node
    entrypoint: [python, -m, edgora.adapters.chain.door, "8545", chain]
    environment: *pages
    ports: ["127.0.0.1:${EDGORA_CHAIN_PORT:-8545}:8545"]
    depends_on:
      genesis: { condition: service_completed_successfully } # so that the image is there
    restart: unless-stopped
    mem_limit: 128m
    healthcheck:
      <<: *health
      test: ["CMD", "python", "-I", "-S", "-c", "import socket as s; s.create_connection(('127.0.0.1', 8545), 3)"]

  deployer: # one shot: the contract, and gas money for the validators; again: nothing
    <<: *hardened
    image: edgora-node
    command: ["deploy", "--folder=/genesis", "--homes=/nodes", "--rpc=http://chain:8545"]
    environment: *direct
    volumes:
      - genesis:/genesis
      - deployer:/nodes/deployer:ro
    depends_on:
      genesis: { condition: service_completed_successfully }
      chain: { condition: service_started } # it waits until the chain answers
      chain-door: { condition: service_started }

  redis: # the bus: what it forgets in a restart is proposed again
    <<: *hardened
    image: redis:7.0-bookworm
    user: redis
    tmpfs: ["/data:size=64m,mode=1777"]
    command: ["redis-server", "--save", "", "--appendonly", "no", "--maxmemory", "48mb", "--maxmemory-policy", "volatile-ttl"]
    restart: unless-stopped
    healthcheck:
      <<: *health
      test: ["CMD", "redis-cli", "ping"]

  node0: # also the development faucet, so the one node that holds the deployer's key
    <<: *node
    command: ["--index=${EDGORA_NODE0_INDEX:-0}", "--faucet-key=/deployer/deployer.key"]
    volumes: ["genesis:/genesis:ro", "models:/models:ro", "environments:/environments:ro", "node0:/node", "deployer:/deployer:ro"]
    ports: ["127.0.0.1:${EDGORA_NODE0_PORT:-8100}:8000"]
  node1:
    <<: *node
    command: ["--index=${EDGORA_NODE1_INDEX:-1}"]
    volumes: ["genesis:/genesis:ro", "models:/models:ro", "environments:/environments:ro", "node1:/node"]
    ports: ["127.0.0.1:${EDGORA_NODE1_PORT:-8110}:8000"]
  node2:
    <<: *node
    command: ["--index=${EDGORA_NODE2_INDEX:-2}"]
    volumes: ["genesis:/genesis:ro", "models:/models:ro", "environments:/environments:ro", "node2:/node"]
    ports: ["127.0.0.1:${EDGORA_NODE2_PORT:-8120}:8000"]
  node3:
    <<: *node
    command: ["--index=${EDGORA_NODE3_INDEX:-3}"]
    volumes: ["genesis:/genesis:ro", "models:/models:ro", "environments:/environments:ro", "node3:/node"]
    ports: ["127.0.0.1:${EDGORA_NODE3_PORT:-8130}:8000"]

  seller: # a server without a vote: docker compose up --detach --scale seller=3. Each stakes play money
    <<: *node
    scale: 0
    entrypoint: [edgora, node, join, "http://node0:8000"]
    command: [--home=/node, "--url=http://{host}.${COMPOSE_PROJECT_NAME}_default:8000", "--rpc=http://chain:8545", --yes]
    environment:
      <<: *node-environment
      EDGORA_ADVERT__ASK: ${EDGORA_SELLER_ASK:-0.01} # below the validators', so that sellers get work
      EDGORA_ENVIRONMENTS: none # native tasks go only to servers that a quorum has admitted
    volumes: ["models:/models:ro", /node] # without a name, each has a volume of its own
    depends_on:
      node0: { condition: service_started }

  science: # runs native tasks for all four nodes: another user, with no key and no network
    <<: *hardened
    profiles: [science]
    image: edgora-science
    build: { <<: *build, target: science }
    command: [runtime, serve, science, --socket=/environments/science]
    network_mode: none
    volumes: ["environments:/environments"]
    depends_on:
      genesis: { condition: service_completed_successfully } # so that its image is built on the node's layers
    restart: unless-stopped
    shm_size: ${EDGORA_SCIENCE_MEMORY:-12g} # the tasks' files
    mem_limit: ${EDGORA_SCIENCE_MEMORY:-12g} # what the four nodes sell

  allocator: # the only image with solvers and torch; one worker process and policy a node
    <<: *hardened
    image: edgora-allocator
    build: { <<: *build, target: allocator }
    command: ["allocators", "--scenario=/scenario.toml", "--redis=redis://redis:6379/0", "--host=0.0.0.0", "--jobs=/jobs", "--node=http://node0:8000", "--node=http://node1:8000", "--node=http://node2:8000", "--node=http://node3:8000"]
    ports: ["127.0.0.1:${EDGORA_ALLOCATOR_PORT:-8190}:8190"]
    environment:
      <<: [*trace, *direct, *pages]
      EDGORA_HOST_NAMES: allocator # as the fleet, the board and Prometheus call it; other names are refused
      EDGORA_ALLOCATOR_TOKEN: ${EDGORA_ALLOCATOR_TOKEN:-}
    volumes: ["./deploy/scenarios/${EDGORA_SCENARIO:-compose}.toml:/scenario.toml:ro", "jobs:/jobs"] # long runs: docs/papers.md
    depends_on:
      genesis: { condition: service_completed_successfully } # also so that its image is built on the node's layers
      redis: { condition: service_started }
    restart: unless-stopped
    stop_grace_period: 40s # a running job writes its checkpoint
    mem_limit: 5500m # the workers, and 2 GiB each for a job and a short request
    healthcheck: # the workers' ports are first-port + node
      <<: *health
      test: ["CMD", "python", "-I", "-S", "-c", "import socket as s; [s.create_connection(('127.0.0.1', 8190 + i), 3).close() for i in range(4)]"]

  board: # the live page; it holds no key, and all it shows comes from the nodes' public REST
    <<: *hardened
    image: ${EDGORA_NODE_IMAGE:-edgora-node}
    command: [board, --inside, --model=classify, --listen=0.0.0.0:8080, "--allocator=http://allocator:8190", "--chain-rpc=http://127.0.0.1:${EDGORA_CHAIN_PORT:-8545}", "--scenario=${EDGORA_SCENARIO:-compose}", "--faults=${EDGORA_FAULTS_URL:-}", "--node=http://node0:8000", "--node=http://node1:8000", "--node=http://node2:8000", "--node=http://node3:8000"]
    ports: ["127.0.0.1:${EDGORA_BOARD_PORT:-8080}:8080"]
    environment: { <<: [*direct, *pages], EDGORA_MODEL_CACHE: /models/converted, EDGORA_HOST_NAMES: "${EDGORA_HOST_NAMES:-}" }
    volumes: ["models:/models:ro"]
    networks: [default, faults]
    depends_on:
      genesis: { condition: service_completed_successfully } # so that the image is there; nodes may come later
    restart: unless-stopped
    mem_limit: 256m
    healthcheck:
      <<: *health
      test: ["CMD", "python", "-I", "-S", "-c", "import socket as s; c = s.create_connection(('127.0.0.1', 8080), 3); c.sendall(b'GET /healthz HTTP/1.0\\r\\nHost: localhost\\r\\n\\r\\n'); assert b' 200 ' in c.recv(64)"]

  gateway: # plain REST for curl. It needs no token: its key is a new one, with play money, and only loopback leads here
    <<: *hardened
    image: ${EDGORA_NODE_IMAGE:-edgora-node}
    command: [gateway, --play, --inside, --published-on-loopback, --folder=/gateway, --listen=0.0.0.0:8070, "--node=http://node0:8000", "--node=http://node1:8000", "--node=http://node2:8000", "--node=http://node3:8000"]
    ports: ["127.0.0.1:${EDGORA_GATEWAY_PORT:-8070}:8070"]
    environment: { <<: [*direct, *pages] }
    volumes: ["gateway:/gateway"] # its key and jobs, with their inputs and results unencrypted: this is the user's side
    tmpfs: ["/tmp:size=1g,mode=1777"] # the files of forms wait here
    depends_on:
      genesis: { condition: service_completed_successfully } # so that the image is there; a request waits for the nodes
      chat-models: { condition: service_completed_successfully, required: false } # so that the first question is answered
    restart: unless-stopped
    stop_grace_period: 15s # it cancels the jobs whose callers cannot come back
    mem_limit: 3g
    healthcheck:
      <<: *health
      test: ["CMD", "python", "-I", "-S", "-c", "import socket as s; c = s.create_connection(('127.0.0.1', 8070), 3); c.sendall(b'GET /healthz HTTP/1.0\\r\\nHost: localhost\\r\\n\\r\\n'); assert b' 200 ' in c.recv(64)"]

  models: # profile `vision` (deploy/vision.env), one shot: downloads the scenario's models, which running nodes then take
    <<: *hardened
    image: edgora-native
    build: { <<: *build, target: native }
    profiles: [vision]
    command: [model, install, --scenario=/scenario.toml, --folder=/models/own]
    environment: *hub
    volumes: ["./deploy/scenarios/${EDGORA_SCENARIO:-compose}.toml:/scenario.toml:ro", "models:/models"]
    depends_on:
      genesis: { condition: service_completed_successfully } # so that the image is there
    mem_limit: 3g

  chat-models: # profile `chat` (deploy/chat.env), one shot: downloads and converts the models for chat and speech
    <<: *hardened
    image: edgora-chat
    build: { <<: *build, target: chat }
    profiles: [chat]
    command: [model, install, chat, transcribe, --folder=/models/own]
    environment:
      <<: *hub
      EDGORA_CHAT_MODEL: ${EDGORA_CHAT_MODEL:-}
      EDGORA_SPEECH_MODEL: ${EDGORA_SPEECH_MODEL:-}
    volumes: ["models:/models"]
    mem_limit: 16g # converting takes several times a model's size

  faults: # profile `faults` (deploy/faults.env): the one container that reaches the engine, and only the board reaches it
    <<: *hardened
    image: edgora-node
    profiles: [faults]
    user: "0:0" # the owner of the engine's socket; without a capability there is nothing else that root may do here
    command: [faults, "--project=${COMPOSE_PROJECT_NAME}", --scenario=/scenario.toml, "--listen=0.0.0.0:8090", --name=faults, --name=127.0.0.1]
    volumes:
      - ./deploy/scenarios/${EDGORA_SCENARIO:-compose}.toml:/scenario.toml:ro
      - /var/run/docker.sock:/var/run/docker.sock
    networks: [faults]
    depends_on:
      genesis: { condition: service_completed_successfully }
    restart: unless-stopped
    mem_limit: 256m
    healthcheck:
      <<: *health
      test: ["CMD", "python", "-I", "-S", "-c", "import socket as s; c = s.create_connection(('127.0.0.1', 8090), 3); c.sendall(b'GET /healthz HTTP/1.0\\r\\nHost: 127.0.0.1\\r\\n\\r\\n'); assert b' 200 ' in c.recv(64)"]

  fleet: # one shot: the scenario's UEs; run it again with `docker compose run --rm fleet`, longer with EDGORA_FLEET_MINUTES
    <<: *hardened
    image: edgora-fleet
    build: { <<: *build, target: fleet }
    command: [fleet, --inside, --scenario=/scenario.toml, "--node=http://node0:8000", "--node=http://node1:8000", "--node=http://node2:8000", "--node=http://node3:8000", "--allocator=http://allocator:8190"]
    environment: &fleet-environment # empty: the scenario's 40 tasks and no more
      <<: [*trace, *direct]
      EDGORA_ALLOCATOR_TOKEN: ${EDGORA_ALLOCATOR_TOKEN:-}
      EDGORA_FLEET_MINUTES: ${EDGORA_FLEET_MINUTES:-}
      EDGORA_FLEET_RATE: ${EDGORA_FLEET_RATE:-}
    volumes: ["./deploy/scenarios/${EDGORA_SCENARIO:-compose}.toml:/scenario.toml:ro"]
    depends_on:
      node0: { condition: service_healthy }
      node1: { condition: service_healthy }
      node2: { condition: service_healthy }
      node3: { condition: service_healthy }

  city: # further devices, which keep the platform alive once `fleet` has ended; for quiet, `docker compose stop city`
    <<: *hardened
    image: edgora-fleet
    command: [fleet, --ongoing, --inside, --scenario=/scenario.toml, "--node=http://node0:8000", "--node=http://node1:8000", "--node=http://node2:8000", "--node=http://node3:8000", "--allocator=http://allocator:8190"]
    environment: *fleet-environment # so that it knows how long to wait
    volumes: ["./deploy/scenarios/${EDGORA_SCENARIO:-compose}.toml:/scenario.toml:ro"]
    depends_on:
      fleet: { condition: service_started } # so that the image is there
    restart: unless-stopped
    stop_grace_period: 5s # its tasks cost play money
    mem_limit: 1g

  prometheus: # profile `obs`: metrics of nodes and allocators, recording rules and alerts (docs/observing.md)
    <<: *hardened
    image: prom/prometheus:v2.42.0
    profiles: [obs]
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus, --storage.tsdb.retention.time=7d, --storage.tsdb.retention.size=1GB]
    volumes: ["./deploy/prometheus:/etc/prometheus:ro", "prometheus:/prometheus"]
    ports: ["127.0.0.1:${EDGORA_PROMETHEUS_PORT:-9090}:9090"]
    restart: unless-stopped
    mem_limit: 512m
    healthcheck:
      <<: *health
      test: ["CMD", "promtool", "query", "instant", "http://127.0.0.1:9090", "vector(1)"]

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
