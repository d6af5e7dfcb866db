"""`ports.bus`, between a node and its allocators: in memory, or on Redis."""
