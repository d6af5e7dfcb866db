"""The ledger: PBFT as a sans-IO state machine (ledger.md)."""
