"""What is agreed on with the contract: batches of payments, its events, regions and amounts (contracts.md)."""
