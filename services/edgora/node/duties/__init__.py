"""Duties: the background jobs that a server performs for the market.

A duty derives its pending work from the ledger state (see `market.duties`), and acts through ports, never adapters. To
"file" is to submit a transaction that this server signs. A new duty gets its own module, implements `duty.Duty`, and is
listed in `parts`. Duties that compute or use the chain are in `node.runs` and `node.chain`.
"""
