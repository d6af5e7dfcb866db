"""The report of a platform run, read from its ledger and its chain. The module `run` assembles these parts.

These modules only read and compute; `edgora.cli` prints. A new section gets a module here and a field in `run.Report`.
The field names of the structs are the keys of the JSON report.

money           balances according to the ledger, compared with those on the chain
rounds          the winner of each allocation round, and its distance from the optimum
work_rounds     proof-of-work races, compared with their simulation
predictions     that simulation
plans           what a fleet's policy planned for each UE, compared with what was measured
papers          one sentence for each paper that took part
ledger_events   reads the ledger's events for the other modules
"""
