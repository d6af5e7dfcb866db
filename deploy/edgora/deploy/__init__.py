"""Starts and operates a platform: nodes, chain, allocators and web page together.

This package chooses the adapters and wires the parts together. It may import every package but `edgora.lab` and
`edgora.cli`. A new way to run or operate a platform goes here, and its command line into `edgora.cli`.
"""
