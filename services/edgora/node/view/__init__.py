"""The API process's view of the ledger: its copy of the state, the history, and this server's place in it."""
