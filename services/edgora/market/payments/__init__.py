"""Money that crosses to and from the chain: facts, batches, and fines on stakes."""
