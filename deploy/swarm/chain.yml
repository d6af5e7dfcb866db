# A development chain for a stack that is only tried out: docs/clusters.md. Everybody who reaches the host reaches it.
services:
  chain:
    image: ghcr.io/foundry-rs/foundry:v1.7.1
    entrypoint: [anvil, --host=0.0.0.0, --port=8545, --chain-id=31337, --no-cors, --prune-history=64, --silent]
    read_only: true
    cap_drop: [ALL]
    volumes: [{ type: tmpfs, target: /tmp, tmpfs: { size: 268435456 } }]
    ports: [{ target: 8545, published: "${EDGORA_CHAIN_PORT:-8545}", mode: host }]
    deploy: { endpoint_mode: dnsrr }
