"""The ledger: PBFT as a state machine without I/O (ledger.md). Start reading at `replica`.

The package imports only `wire` and `crypto`, and has no clock, socket, file, thread or randomness. A part of the
protocol is a module of functions over `ReplicaState`. For a new message, add its handler to the
module of its part, its data to `state`, and its dispatch to `replica`.
"""
