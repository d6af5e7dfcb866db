"""Duties: the background jobs that a server performs for the market.

A duty derives its pending work from the ledger state (see `market.duties`), and acts through ports, never adapters. To
"file" is to submit a transaction that this server signs. A new duty gets its own module, implements `duty.Duty`, and is
listed in `node.api_node`.

Selling and computing:

registration  registers this server on the contract
adverts       keeps this server's advert current
rounds        passes allocation rounds to the allocators, and files their proposals
runs          runs the assigned tasks
pacing        chooses the speed of each run
audits        draws auditors, and computes other servers' tasks again
mining        mines in work rounds

As a validator:

chain_facts   attests the contract's events on the ledger
settle        pays batches and refunds locks on the chain
epochs        tells the contract of new validators
evidence      reports validators that contradicted themselves
absences      reports unreachable servers

Housekeeping:

cleanup       deletes expired inputs, results and logs
old_keys      deletes retired sealing keys
reward_pool   funds the rewards of work rounds on a development chain

Building blocks:

duty          the protocol, restarting, and reading the bus
turns         staggers a job that any validator may do
workers       one asyncio task for each ledger task
"""
