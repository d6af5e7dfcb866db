"""Seeded simulations of the ledger and the market: the real code in one process, with virtual clock, disks and network.

A seed alone determines a run, so nothing here may open a socket or let the real time affect a result. This package may
import `ledger`, `market` and the layers below them, but not `node`. Only `campaign` uses an adapter, for its workers.

`campaign` runs many `schedules`, each on a `world` of its own (ledger.md 19).
"""
