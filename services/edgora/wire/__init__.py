"""Definitions that processes must agree on, to the byte: units, hashes, structures, encodings, errors, REST bodies.

Every other package may import this one. It holds no keys, uses no clock or randomness, and does no I/O.
A new structure goes beside those of its protocol. Never reorder or retype the fields of an existing one:
they are hashed, signed and stored.
"""
