"""The market that the ledger executes: tasks, rounds, audits and payments (market.md).

Every replica must compute the same bytes. The code therefore uses integers, does no I/O, and has no clock or randomness
of its own. Of Edgora it imports only `wire` and `crypto`. A new transaction kind gets a handler in `machine`, and its
check and its effect go to the module of its topic. A changed rule must be guarded by `Execution.version`.

The state machine:

machine          `Market`: executes a block by calling the modules below
execution        `Execution`, the `core` argument of most functions: state, parameters and current block
state            the tables of records and their indexes, built from `tables` and `timers`
records          the record types; those of work rounds are in `work_records`
checks           the preconditions of transactions; those of a new task are in `offer_checks`

Tasks and their allocation:

lifecycle        a task's state transitions and their effects
rules            the formulas of a round, which allocators use too
rounds           opening a round, taking proposals, closing it
absence          reassigning the tasks of an unreachable server

Audits:

audit            filed results and the whole audit procedure
draws            the hash chain with which a server decides on audits
auditors         selecting the witness and the auditors
verdicts         evaluating the auditors' filings
stakes           fines and audit rates

Money:

costs            what a task costs
gas              charging UEs for the gas of settlement
settlement       batches, from the queue to the chain
facts            applying events of the contract

Work rounds:

work_rounds      the proof-of-work race for publishing a batch
reputation       a server's reputation, from its latencies
grants           dividing hash power by reputation
rewards          the publisher's reward

Reading the state:

queries          the read-only methods of `Market`
duties           what a server has to do now
reasons          why a task waits, a plan won, or a server gets no work
invariants       checks after a block, with the independent formulas of `reference_rules`
"""
