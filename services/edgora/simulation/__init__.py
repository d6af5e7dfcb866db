"""Seeded simulations of the ledger and the market: the real code in one process, with virtual clock, disks and network.

A seed alone determines a run, so nothing here may open a socket or let the real time affect a result. This package may
import `ledger`, `market` and the layers below them, but not `node`. Only `campaign` uses an adapter, for its workers.

The fault simulation (ledger.md 19), from the outside in:

campaign          runs many schedules, and shrinks those that fail
schedules         turns a seed into the settings and faults of one run
scenarios         short runs that withhold exactly the messages that make a view change hard
world             builds one consortium and runs one schedule on it
environment       the virtual clock and the state that all parts share

Its machines and faults. A new fault is named in `schedules`, and implemented in `fault_injection` or `byzantine`:

host              one machine with a real replica
disk              its log and snapshots, which a crash tears
signatures        real signatures, or cheap stubs
transport         carries messages between machines
network           drops, duplicates and delays them
fault_injection   crashes, pauses and partitions
byzantine         a replica that lies
membership        changes of the validator set

Its checks. A new check raises `Violation` and is called from `world`:

violation         the exception of a failed check
reference         a second implementation of block execution
agreement         all correct machines publish the same chain
message_checks    a correct replica sends only what it may
history           clients' answers are linearizable and provable
liveness          the consortium recovers after the faults

Its workloads. A new one subclasses `load.Load`:

load              the base class, and the clients of the counter application
counter           that application
market            the market as a workload: signs and sends what `market_load` generates
market_load       the transactions of honest and lying UEs and servers
market_actors     keys, payloads and a model of the contract; tests use them too

The performance simulation, in which nothing fails but work takes CPU time:

performance       runs it and measures
performance_load  what phones and servers do
timed_host        a machine whose work takes CPU time
processors        CPU costs, and the queueing for cores

Studies of incentives, without a ledger:

strategies        what cheating earns
reputation        how a server's conduct affects its rewards
work_rounds       who is expected to win the work rounds
"""
