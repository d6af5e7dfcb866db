"""Implementations of the interfaces in `ports`, on real disks, sockets, chains and processes, and their I/O helpers.

An adapter may import `ports`, `wire`, `crypto`, `contracts`, `compute` and the ledger's file formats. It holds no rule
of the ledger or the market, and those packages never import it. A new implementation of a port gets a module of its own
in that port's room. Import from the modules: no `__init__.py` here imports anything.
"""
