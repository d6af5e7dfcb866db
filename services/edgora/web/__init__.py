"""What the HTTP servers share: the node, the allocator, the gateway and the board."""
