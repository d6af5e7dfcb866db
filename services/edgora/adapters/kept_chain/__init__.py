"""A development chain that survives a kill: `keeper` runs anvil, and `anvil_state` writes and trims its file."""
