"""Bounds on what clients can make a node use: rates, shares, memory, and time on the event loop."""
