"""How a replica starts, and how it catches up with the others."""
