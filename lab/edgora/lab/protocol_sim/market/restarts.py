"""A market that checks, with each block, that a restart would have changed nothing."""

from collections.abc import Sequence

from edgora.market.machine import Market
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.ledger.application import Applied
from edgora.wire.ledger.blocks import BlockContext, OrderedTx


class ComparedMarket(Market):
    """A market whose every block is also executed by a new one that was restored from its snapshot."""

    def __init__(self, genesis: Genesis, ledger_domain: Domain | None = None) -> None:
        super().__init__(genesis, ledger_domain)
        self._genesis = genesis
        self.differences: list[str] = []
        """A sentence for each block on which the two disagreed."""

    def apply(self, block: BlockContext, txs: Sequence[OrderedTx]) -> Applied:
        restored = Market(self._genesis, self.execution.ledger_domain)
        restored.restore(self.snapshot())
        ours, theirs = super().apply(block, txs), restored.apply(block, txs)
        if ours != theirs:
            self.differences.append(f"block {block.height} {_describe(ours)}; after a restart it {_describe(theirs)}")
        return ours


def _describe(applied: Applied) -> str:
    names = ", ".join(type(event).__name__ for event in applied.events) or "no event"
    return f"writes {len(applied.writes)} records, with {names}"
