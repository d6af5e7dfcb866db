"""Definitions that processes must agree on: units, hashes, typed structures, encodings, errors, REST resources.

This package holds no keys and does no I/O, apart from loading the bundled kernels.
"""
