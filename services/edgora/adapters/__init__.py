"""Implementations of the ports, one per file. Only composition roots import them."""
