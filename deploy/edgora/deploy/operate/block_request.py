"""Finds out whether a quorum makes new blocks, from what the operator's own node commits.

An idle ledger makes no blocks, so this files a NOOP in the node's name.
"""

import asyncio
import time

from edgora.crypto.sign import SigningKey
from edgora.node.view.outbox import VALID_BLOCKS
from edgora.ports.consensus import Consensus, ConsensusStatus
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.ledger.blocks import Kind, SignedTx, Tx

_LANE = 98
"""A lane that no part of a node uses. Its next number is the count of earlier requests, and is found by trying."""
_ADMIT_S = 3.0
_WAITING = frozenset(("CONFLICT", "POOL_FULL", "SENDER_FULL"))
"""With these refusals, other transactions in the pool ask for a block already."""


class BlockRequest:
    """A node that catches up commits old blocks too. A block is new if it holds our NOOP, or was made after that."""

    def __init__(self, consensus: Consensus, domain: Domain, key: SigningKey, status: ConsensusStatus) -> None:
        self._consensus, self._domain, self._key = consensus, domain, key
        self._began_ms = max(time.time_ns() // 10**6, status.header_time_ms)
        self._seq = 0
        self._is_filed = False
        self._valid_until = status.committed_height + VALID_BLOCKS
        self.refusal = ""
        """Why the node did not take the NOOP at the last attempt. Empty if it did."""

    @property
    def is_waiting(self) -> bool:
        """Whether a transaction waits, so that a ledger that runs would make a block."""
        return not self.refusal or self.refusal in _WAITING

    async def is_answered(self, status: ConsensusStatus) -> bool:
        """Return whether the node has committed a new block. If it has not, keep a NOOP in its pool."""
        if status.header_time_ms > self._began_ms:
            return True
        if status.committed_height >= self._valid_until:
            self._valid_until = status.committed_height + VALID_BLOCKS
        while (refusal := await self._submit()) == "DUPLICATE":
            if self._is_filed:  # this shows the block even if our clock is ahead of the ledger's
                return True
            self._seq += 1
        self.refusal = refusal
        self._is_filed |= refusal in {"", "CONFLICT"}
        return False

    async def _submit(self) -> str:
        tx = Tx(int(Kind.NOOP), self._key.address, _LANE, self._seq, self._valid_until, b"")
        digest = tx.digest(self._domain)
        try:
            admission = await asyncio.wait_for(
                self._consensus.submit(SignedTx(tx, self._key.sign(digest)), digest), _ADMIT_S
            )
        except TimeoutError:
            return "it holds its transactions back until it knows whether it may vote"
        return "" if admission.admitted else admission.reason
