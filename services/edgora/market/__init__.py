"""The market that the ledger executes (market.md). It is deterministic, computes in integers and does no I/O.

`edgora.market.machine.Market` is the state machine. `edgora.market.rules` holds the formulas of a round, which
allocators use too. `edgora.market.reasons` explains why a task waits. `edgora.market.duties` lists the work that a
server has to do. `edgora.market.invariants` checks the state after a block.
"""
