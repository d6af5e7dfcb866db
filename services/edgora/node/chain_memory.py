"""Remembers block hashes of the chain, to detect that the chain was replaced or rolled back.

The node keeps the hashes of three blocks: the first block of the chain, the last block that it read, and the newest
block with a fact that it attested. As long as the third is still on the chain, all facts reported to the ledger hold.
Otherwise `node.chain_rollback` determines which facts were lost.
"""

from collections.abc import Sequence
from typing import NamedTuple

from edgora.node.chain_rollback import FactLog, Rollback
from edgora.ports.chain import Chain, ChainBlock, FoundFact
from edgora.ports.journal import Journal

__all__ = ["ChainMemory"]

_READ = "chain.cursor"
"""The journal key of the last block that was read."""
_FIRST = "chain.first"
"""The journal key of the hash of the chain's first block."""
_FACT = "chain.fact"
"""The journal key of the newest block with an attested fact."""


class _BlockRef(NamedTuple):
    """A block's number and hash. `hash` is empty if unknown, for example if an earlier release stored no hash."""

    number: int
    hash: bytes


class ChainMemory:
    """Checks that the chain is still the one that the ledger knows.

    If it is not, `trouble` says why and `fix` says what to do. Otherwise both are empty.
    """

    def __init__(self, journal: Journal, first_block: int = 0, *, forgives: bool = False) -> None:
        """`first_block` is the block in which the contract was deployed. No fact is older.

        `forgives` is set for a development chain, which may lose its last seconds in a crash. A rollback then does not
        set `trouble`.
        """
        self._journal, self._forgives = journal, forgives
        self._before = _BlockRef(max(0, first_block - 1), b"")
        found = {key: journal.get(key) or b"" for key in (_READ, _FACT)}
        self._read, self._fact = (_BlockRef(int.from_bytes(kept[:8], "big"), kept[8:]) for kept in found.values())
        if not found[_READ]:
            self._read = self._before
        self.log = FactLog(journal, self._before.number, self._fact)
        self._seen = b""
        self.trouble = ""
        self.fix = ""
        self.rolled_back_to = 0
        """The number of the newest block with an attested fact, if a rollback has removed that block. Otherwise 0."""

    @property
    def read(self) -> int:
        """The number of the last block whose facts were read."""
        return self._read.number

    async def advance(self, chain: Chain, number: int, found: Sequence[FoundFact]) -> None:
        """Record that all blocks up to `number` were read, and that the facts `found` in them were attested."""
        if found:
            self.log.add(found)
            self._fact = await self._keep(chain, _FACT, found[-1].block_number)
        self._read = await self._keep(chain, _READ, number)

    def go_back(self, rollback: Rollback | None) -> None:
        """Rewind after a rollback was reported to the ledger, so that the replacement blocks are read.

        If `rollback` is None, everything since the deployment is read again.
        """
        place = self._before
        if rollback is not None:
            self.log.take_back(rollback.lost)
            place = _BlockRef(rollback.block_number, rollback.block_hash)
        for key in (_FACT, _READ):
            self._put(key, place)
        self._read = self._fact = place
        self.trouble, self.fix, self.rolled_back_to = "", "", 0

    async def _keep(self, chain: Chain, key: str, number: int) -> _BlockRef:
        block = await chain.block(number)
        place = _BlockRef(number, b"" if block is None else block.hash)
        self._put(key, place)
        return place

    def _put(self, key: str, place: _BlockRef) -> None:
        self._journal.put(key, place.number.to_bytes(8, "big") + place.hash)

    async def compare(self, chain: Chain, latest: ChainBlock) -> None:
        """Check that the chain is still the known one, and update `trouble`, `fix` and `rolled_back_to`.

        If only blocks after the last attested fact were replaced, rewind `read` to the block of that fact.
        """
        if self._seen and self._seen in {latest.hash, latest.parent} and not self.trouble and not self.rolled_back_to:
            self._seen = latest.hash
            return
        self.rolled_back_to = 0
        self.trouble, self.fix = await self._trouble(chain, latest)
        self._seen = latest.hash
        if not self.trouble and not await self._is_on_chain(chain, self._read):
            self._read = self._fact  # only blocks without facts were lost, but their replacements may have some

    async def _trouble(self, chain: Chain, latest: ChainBlock) -> tuple[str, str]:
        first = await self._first(chain)
        known = self._journal.get(_FIRST)
        if first is not None and known is None:
            self._journal.put(_FIRST, first)
        elif first is not None and first != known:
            return (
                "the chain was reset or swapped for another: its first block is not the one that we know",
                "start the node with the --rpc of the old chain, or restore its state; deposits are on that one alone",
            )
        if await self._is_on_chain(chain, self._fact):
            return "", ""
        number = self._fact.number
        if self._forgives:
            self.rolled_back_to = number
            return "", ""
        if latest.number < number:
            return (
                f"the chain ends at block {latest.number}, the ledger knows block {number}: it was rolled back or is catching up",
                "wait until it has caught up, or restore a newer state of the chain",
            )
        self.rolled_back_to = number
        return (
            f"the chain was rolled back and went on differently: block {number}, which the ledger knows, is another one now",
            "wait until the new blocks are deep enough: then the ledger is told what was lost",
        )

    async def _first(self, chain: Chain) -> bytes | None:
        """Return the hash of block 0, preferably as block 1 names it: anvil may recreate block 0 when it starts."""
        second = await chain.block(1)
        if second is not None and second.parent:
            return second.parent
        first = await chain.block(0)
        return None if first is None else first.hash

    async def _is_on_chain(self, chain: Chain, place: _BlockRef) -> bool:
        if not place.hash:
            return True
        block = await chain.block(place.number)
        return block is not None and block.hash == place.hash
