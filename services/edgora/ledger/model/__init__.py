"""What a replica keeps between steps: its state, blocks, waiting transactions and votes."""
