"""The time that PBFT takes when nobody fails (reference/ledger_model.md). It knows nothing of the market.

phases      the way of a transaction into a block, and of a block through the three phases: start here
pacing      when the primary proposes, and which transactions
links       the delays and uplinks between the servers
processor   a validator's core
blocks      transactions and blocks, and their sizes
"""

from edgora.lab.policy_sim.consensus.blocks import Block, Transaction
from edgora.lab.policy_sim.consensus.links import PRIMARY
from edgora.lab.policy_sim.consensus.phases import Consensus

__all__ = ["PRIMARY", "Block", "Consensus", "Transaction"]
