"""A user's own program: what it is given, its limits and their price, the attempts to run it, and its result."""
