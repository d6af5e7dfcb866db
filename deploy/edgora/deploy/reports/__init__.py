"""The report of a platform run, read from its ledger and its chain. The module `run` assembles these parts.

money           balances according to the ledger, compared with those on the chain
rounds          the winner of each allocation round, and its distance from the optimum
work_rounds     proof-of-work races, compared with their simulation
plans           what a fleet's policy planned for each UE, compared with what was measured
papers          one sentence for each paper that took part
ledger_events   reads the ledger's events for the other modules
"""
