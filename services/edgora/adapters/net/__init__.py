"""TCP and HTTP below the other adapters and the servers: dialling, free ports, serving, guards, relaying."""
