"""Ports: the Protocols through which the platform does I/O, and the plain types that their methods exchange.

No port does I/O itself or imports an adapter. A new kind of I/O gets its Protocol here and its implementation in
`edgora.adapters`.

Storage:

log            the replica's write-ahead log
store          blocks, receipts, events and snapshots
archive_store  the records of past tasks, rounds and batches
blobs          modules, sealed inputs, results and logs
files          the chunks of files, here and at other nodes
journal        a node's small local values

Communication:

transport      the links between validators
consensus      a node's consensus process, as its API process sees it
bus            the messages between a node and its allocators
chain          the contract on the EVM chain

Computing:

runner         runs WASM tasks
workers        computes the pieces of an experiment

Other:

clock          time and timers
tracing        the spans of a task's stages
faults         fault injection
"""
