"""The software of one edge server: a consensus half that orders and stores, and an API half that follows and serves.

This package may import the cores (`ledger`, `market`, `compute`), `ports` and the layers below them. Adapters are
chosen by the modules that assemble a half; the driver, the duties and the code that serves clients must not import one.
A new REST route goes into `api/`, its logic into a module here, and a new background job into `duties/`.

Processes and assembly:

app, consensus            the entry points: `app` runs either half, `consensus` only the consensus half
api_node, consensus_node  assemble the two halves
consensus_link/           the Unix socket between the halves
settings                  the settings of the API half
process, gc_tuning        key files, signals and exit status; short pauses of the garbage collector
backup                    backup and restore of a stopped node
lies                      deliberate Byzantine behaviour, for scenarios with faults

The consensus half:

driver, driver_threads    step the replica and perform its effects; verify signatures and store blocks in threads
inbox                     the replica's input queues
local_consensus           the `Consensus` port, for a replica in the same process

The API half follows the ledger and the chain:

follower, recent_blocks   its copy of the ledger state; a cache of the newest blocks
archive, archive_records  the history of tasks, rounds and batches
records_by_key            the archive's write-back cache
chain_memory              detects that the chain was replaced or rolled back
chain_rollback            finds the facts that a rollback removed

It works for the market:

member                    the context that all parts share
duties/                   the background jobs
outbox                    signs and resends this node's transactions
task_run, content_keys    decrypt, run and seal a task; unwrap the keys of inputs
audit_chain               the hash chains from which auditors are drawn

It stores and exchanges data:

bulk, records             modules, inputs and results, local or fetched; their stored form, and the node's keys
storage, quota            disk quotas and eviction
peers, peer_answers       requests to other nodes, and answers to theirs
directory                 the key documents of all servers

It serves clients:

api/, resources           the REST routes; conversion between ledger values and REST bodies
uploads, submissions      accept inputs; submit, cancel and dispute tasks
gateway                   takes a client's transaction to its receipt
deliveries, proofs        results, and inclusion proofs
queries, stream           tasks and accounts; server-sent events
health, membership        status, readiness and gauges; the validators
exits, development        relay exits; the faucet and the fleet's positions

Limits and utilities:

load_shedding             refuses work under overload
rate_limits, fair_share   token buckets; a limited resource that no client can use up
bounded_map, threads      a dictionary of bounded size; a thread for large jobs only
"""
