"""Implementations of the interfaces in `ports`, on real disks, sockets, chains and processes, and their I/O helpers.

An adapter may import `ports`, `wire`, `crypto`, `contracts`, `compute` and the ledger's file formats. It holds no rule
of the ledger or the market, and those packages never import it. A new implementation of a port gets a module of its own
here. Import from the modules: this file imports nothing.

Storage:

sqlite_store      the blocks, receipts, events and snapshots
wal_files         the replica's write-ahead log, and the lock on a data directory
blob_files        modules, inputs, results and run logs
archive_db        the records of past tasks, rounds and batches
journal_db        a node's journal of keys and values
durable           file writes that survive a power cut

Links between validators:

links             the transport: connections, sending, receiving, requests
link_frames       the frame format, the send queue and the rate limits
link_handshake    mutual authentication
link_peer         the state that is kept for each peer
tls_links         links over TLS
memory_links      links within one process

The EVM chain:

contract_chain    what all chains share: a method per contract call, and signing
contract_abi      encoding of calls; decoding of errors and events
rpc_chain         a chain behind JSON-RPC
json_rpc          its client, with typed errors and retries
tx_sender         gets a transaction mined, raising its fee if it is stuck
payments          a person's transactions, which are never made twice
evm_chain         a chain within this process
anvil_chain       finds and starts the development chain anvil
chain_deploy      deploys the contract and recognises it later
chain_region      creates a region of a shared contract

Computing:

pool_runner       runs tasks in the sandbox, on threads
workers           selects the workers that compute an experiment's pieces
process_workers   workers as local processes
ray_workers       workers on a Ray cluster

The message bus:

redis_bus         between processes
memory_bus        within one process

Fault injection:

docker_faults     kills, pauses and cuts containers
http_faults       asks a board or its sidecar to do that
link_relay        a TCP relay that delays or holds back a link's data

Network and system helpers:

http_connections  size limits and timeouts for an HTTP server's connections
http_relay        a reverse proxy
dial              TCP connections with readable errors
loopback          free ports on 127.0.0.1
child_group       child processes that end with their parent
background        asyncio tasks, and matching of responses to requests
system_clock      Unix time that never goes backward
"""
