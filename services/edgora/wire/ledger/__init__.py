"""What replicas hash, sign, send and log, and the proofs that they give (ledger.md)."""
