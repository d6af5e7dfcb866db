# Servers of a consortium on a Docker Swarm: docs/clusters.md says how to begin.
#
# The folders `genesis` and `secret` lie beside this file. Each node stays on the host that has its label, because its
# volume is there. Ports are published on that host alone, on all of its addresses.

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  volumes: [&tmp { type: tmpfs, target: /tmp, tmpfs: { size: 268435456 } }] # a stack knows no `tmpfs:`
  logging: { driver: json-file, options: { max-size: 10m, max-file: "3" } }

x-node: &node
  <<: *hardened
  image: ${EDGORA_NODE_IMAGE:-edgora-node:0.10.0}
  stop_grace_period: 30s
  entrypoint: # the node replaces its sealing key by itself, so what is in its home already stays
    - sh
    - -ec
    - |
      umask 077
      for key in /run/secrets/*; do
        home="/node/$${key##*/}"
        [ -e "$$home" ] || { cp "$$key" "$$home.new"; mv "$$home.new" "$$home"; }
      done
      exec edgora node run --links=node0:7000,node1:7000,node2:7000,node3:7000 --link-bind=0.0.0.0:7000 \
        --listen=0.0.0.0:8000 --redis=redis://redis:6379/0 "$$@"
    - node
  environment:
    ETH_RPC_URL: ${EDGORA_RPC:-http://chain:8545}
    EDGORA_CONTAINERS_PER_MACHINE: ${EDGORA_NODES_PER_HOST:-1} # they divide its cores and memory
    EDGORA_TRACE: ${EDGORA_TRACE:-off}
    EDGORA_TRACE_ENDPOINT: ${EDGORA_TRACE_ENDPOINT:-http://127.0.0.1:4318}
  configs:
    - { source: genesis.json, target: /genesis/genesis.json }
    - { source: genesis.bin, target: /genesis/genesis.bin }
    - { source: scenario.json, target: /genesis/scenario.json }
    - { source: deployment.json, target: /genesis/deployment.json }
  healthcheck:
    test: ["CMD", "python", "-I", "-S", "-c", "import socket as s; c = s.create_connection(('127.0.0.1', 8000), 3); c.sendall(b'GET /healthz HTTP/1.0\\r\\n\\r\\n'); assert b' 200 ' in c.recv(64)"]
    interval: 10s
    timeout: 10s
    retries: 6
    start_period: 10m # a long ledger is read first

services:
  node0:
    <<: *node
    command: ["--index=0"]
    volumes: ["node0:/node", *tmp]
    secrets:
      - { source: node0.signer.key, target: signer.key, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node0.link.key, target: link.key, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node0.link.spki, target: link.spki, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node0.sealing.pem, target: sealing.pem, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node0.endpoint.json, target: endpoint.json, uid: "10001", gid: "10001", mode: 0400 }
    ports: [{ target: 8000, published: "${EDGORA_NODE0_PORT:-8100}", mode: host }]
    deploy:
      endpoint_mode: dnsrr
      placement: { constraints: [node.labels.edgora.node0 == yes] }
      update_config: { order: stop-first } # a twin would sign with the same key
      resources: { limits: { memory: "${EDGORA_NODE_MEMORY:-4g}", pids: 1024 } }
  node1:
    <<: *node
    command: ["--index=1"]
    volumes: ["node1:/node", *tmp]
    secrets:
      - { source: node1.signer.key, target: signer.key, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node1.link.key, target: link.key, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node1.link.spki, target: link.spki, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node1.sealing.pem, target: sealing.pem, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node1.endpoint.json, target: endpoint.json, uid: "10001", gid: "10001", mode: 0400 }
    ports: [{ target: 8000, published: "${EDGORA_NODE1_PORT:-8110}", mode: host }]
    deploy:
      endpoint_mode: dnsrr
      placement: { constraints: [node.labels.edgora.node1 == yes] }
      update_config: { order: stop-first } # a twin would sign with the same key
      resources: { limits: { memory: "${EDGORA_NODE_MEMORY:-4g}", pids: 1024 } }
  node2:
    <<: *node
    command: ["--index=2"]
    volumes: ["node2:/node", *tmp]
    secrets:
      - { source: node2.signer.key, target: signer.key, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node2.link.key, target: link.key, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node2.link.spki, target: link.spki, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node2.sealing.pem, target: sealing.pem, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node2.endpoint.json, target: endpoint.json, uid: "10001", gid: "10001", mode: 0400 }
    ports: [{ target: 8000, published: "${EDGORA_NODE2_PORT:-8120}", mode: host }]
    deploy:
      endpoint_mode: dnsrr
      placement: { constraints: [node.labels.edgora.node2 == yes] }
      update_config: { order: stop-first } # a twin would sign with the same key
      resources: { limits: { memory: "${EDGORA_NODE_MEMORY:-4g}", pids: 1024 } }
  node3:
    <<: *node
    command: ["--index=3"]
    volumes: ["node3:/node", *tmp]
    secrets:
      - { source: node3.signer.key, target: signer.key, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node3.link.key, target: link.key, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node3.link.spki, target: link.spki, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node3.sealing.pem, target: sealing.pem, uid: "10001", gid: "10001", mode: 0400 }
      - { source: node3.endpoint.json, target: endpoint.json, uid: "10001", gid: "10001", mode: 0400 }
    ports: [{ target: 8000, published: "${EDGORA_NODE3_PORT:-8130}", mode: host }]
    deploy:
      endpoint_mode: dnsrr
      placement: { constraints: [node.labels.edgora.node3 == yes] }
      update_config: { order: stop-first } # a twin would sign with the same key
      resources: { limits: { memory: "${EDGORA_NODE_MEMORY:-4g}", pids: 1024 } }
  redis: # the bus between nodes and allocators: what it forgets is proposed again
    <<: *hardened
    image: redis:8.8
    user: redis
    volumes: [{ type: tmpfs, target: /data, tmpfs: { size: 67108864 } }]
    entrypoint: ["redis-server"] # the image's own script would load modules that we do not need
    command: ["--protected-mode", "no", "--save", "", "--appendonly", "no", "--maxmemory", "48mb", "--maxmemory-policy", "volatile-ttl"]
    deploy: { endpoint_mode: dnsrr, resources: { limits: { memory: 96m } } }
  allocators: # one process and policy a node
    <<: *hardened
    image: ${EDGORA_ALLOCATOR_IMAGE:-edgora-allocator:0.10.0}
    command: [allocators, "--redis=redis://redis:6379/0", --host=0.0.0.0]
    deploy: { endpoint_mode: dnsrr, resources: { limits: { memory: 2g, pids: 256 } } }

volumes: { node0: , node1: , node2: , node3: }

configs:
  genesis.json: { file: ./genesis/genesis.json }
  genesis.bin: { file: ./genesis/genesis.bin }
  scenario.json: { file: ./genesis/scenario.json }
  deployment.json: { file: ./genesis/deployment.json }

secrets:
  node0.signer.key: { file: ./secret/node0/signer.key }
  node0.link.key: { file: ./secret/node0/link.key }
  node0.link.spki: { file: ./secret/node0/link.spki }
  node0.sealing.pem: { file: ./secret/node0/sealing.pem }
  node0.endpoint.json: { file: ./secret/node0/endpoint.json }
  node1.signer.key: { file: ./secret/node1/signer.key }
  node1.link.key: { file: ./secret/node1/link.key }
  node1.link.spki: { file: ./secret/node1/link.spki }
  node1.sealing.pem: { file: ./secret/node1/sealing.pem }
  node1.endpoint.json: { file: ./secret/node1/endpoint.json }
  node2.signer.key: { file: ./secret/node2/signer.key }
  node2.link.key: { file: ./secret/node2/link.key }
  node2.link.spki: { file: ./secret/node2/link.spki }
  node2.sealing.pem: { file: ./secret/node2/sealing.pem }
  node2.endpoint.json: { file: ./secret/node2/endpoint.json }
  node3.signer.key: { file: ./secret/node3/signer.key }
  node3.link.key: { file: ./secret/node3/link.key }
  node3.link.spki: { file: ./secret/node3/link.spki }
  node3.sealing.pem: { file: ./secret/node3/sealing.pem }
  node3.endpoint.json: { file: ./secret/node3/endpoint.json }
