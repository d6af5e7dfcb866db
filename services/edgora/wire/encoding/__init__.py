"""How a value becomes bytes and a digest: canonical MessagePack, keccak and Merkle trees, EIP-712."""
