"""What a run of a platform came to, read from its ledger and its chain. `run` puts the parts together.

money           every sum by the ledger beside the same sum on the chain
rounds          who won each allocation round, and how near to the best plan
work_rounds     races by proof of work, beside their simulation
plans           what a fleet's policy planned for each UE, beside what its tasks met
papers          one sentence for each paper that took part
ledger_events   the events that all of them read
"""
