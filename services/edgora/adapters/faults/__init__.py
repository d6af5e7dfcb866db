"""`ports.faults`: breaking the nodes of a running platform, as containers or over HTTP."""
