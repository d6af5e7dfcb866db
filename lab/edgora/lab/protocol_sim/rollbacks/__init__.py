"""Schedules that take validators back to earlier moments (ledger.md 12 and 19: P13). Start reading at `world`."""
