"""Transactions and blocks as the model of consensus sees them, and the sizes of their messages in `wire.ledger.pbft`."""

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from edgora.wire.ledger.blocks import Tx

Action = Callable[[], object]

VOTE_BYTES = 106
_ENVELOPE_BYTES = 100
"""A signed transaction without its payload."""
_PROPOSAL_BYTES = 325
"""A PRE_PREPARE without its transactions, and without the signatures of its commit certificate."""
_SIGNATURE_BYTES = 67


class Transaction(NamedTuple):
    """A transaction that was submitted at `server`."""

    tx: Tx
    server: int
    submitted_ms: float
    on_outcome: Callable[[int], None] | None = None

    @property
    def size(self) -> int:
        return _ENVELOPE_BYTES + len(self.tx.payload)


@dataclass(slots=True)
class Block:
    """A proposed block. The application executes it at once, and fills in `checks`, `has_results` and `wake_ms`."""

    txs: list[Transaction]
    proposed_ms: float
    checks: int = 0
    """The signatures inside its transactions' payloads."""
    has_results: bool = False
    """Whether its execution changes anything, which a later header must certify."""
    wake_ms: float = math.inf
    """When the application needs the next block, even an empty one."""
    on_seen: list[tuple[int, float, Action]] = field(default_factory=list)
    """(server, wait in ms, action): what follows so long after that server has executed the block."""
    on_certified: list[tuple[int, float, Action]] = field(default_factory=list)
    """The same, for the later block that certifies this one's results."""

    def size(self, quorum: int) -> int:
        return _PROPOSAL_BYTES + quorum * _SIGNATURE_BYTES + sum(tx.size for tx in self.txs)
