"""Remembers block hashes of the chain, to detect that the chain was replaced or rolled back.

The node keeps the hashes of three blocks: block 0 of the chain, the last block that it read, and the newest
block with a fact that it attested. As long as the third is still on the chain, all facts reported to the ledger hold.
Otherwise `node.chain.rollback` determines which facts were lost.

"The chain" is the blockchain with the market contract, not the ledger. A fact is an event of that contract. A node
attests a fact by reporting it to the ledger.
"""

from collections.abc import Sequence
from typing import NamedTuple

from edgora.node.chain.rollback import FactLog, Rollback, kept_block, still_has
from edgora.ports.chain import Chain, ChainBlock, FoundFact
from edgora.ports.journal import Journal
from edgora.wire.errors import Unavailable

_READ_KEY = "chain.cursor"
"""The journal key of the last block that was read."""
_FIRST_KEY = "chain.first"
"""The journal key of the hash of the chain's block 0."""
_FACT_KEY = "chain.fact"
"""The journal key of the newest block with an attested fact."""
_FINALITY_KEY = "chain.finality"
"""The journal key that is set once the chain has named a finalised block."""
_LAGGING_CHECKS = 2
"""So often a shorter chain is taken for a backend that lags. After that, all since the last fact is read again."""


class _BlockRef(NamedTuple):
    """A block's number and hash. `hash` is empty if unknown, for example if an earlier release stored no hash."""

    number: int
    hash: bytes


def _decode_ref(entry: bytes) -> _BlockRef:
    """Decode a journal entry: the number in 8 bytes, then the hash."""
    return _BlockRef(int.from_bytes(entry[:8], "big"), entry[8:])


class ChainMemory:
    """Checks that the chain is still the one that the ledger knows.

    If it is not, `trouble` says why and `fix` says what to do. Otherwise both are empty.
    """

    def __init__(self, journal: Journal, first_block: int = 0, *, tolerates_rollback: bool = False) -> None:
        """`first_block` is the block in which the contract was deployed. No fact is older.

        `tolerates_rollback` is set for a development chain, which may lose its last seconds in a crash. A rollback then
        does not set `trouble`.
        """
        self._journal = journal
        self._tolerates_rollback = tolerates_rollback
        self._before_deployment = _BlockRef(max(0, first_block - 1), hash=b"")
        read_entry = journal.get(_READ_KEY) or b""
        fact_entry = journal.get(_FACT_KEY) or b""
        self._last_read = self._not_before_deployment(_decode_ref(read_entry))
        self._last_fact = _decode_ref(fact_entry) if fact_entry else self._before_deployment
        self.fact_log = FactLog(journal, self._before_deployment.number, self._last_fact)
        self._head_hash = b""
        """The hash of the chain's newest block at the last `check_chain`."""
        self._misses = 0
        """The number of checks in a row that did not find the last block that was read."""
        self.has_finality = journal.get(_FINALITY_KEY) is not None
        """Whether this chain is known to finalise blocks."""
        self.trouble = ""
        self.fix = ""
        self.lost_fact_block = 0
        """The number of the newest block with an attested fact, if a rollback has removed that block. Otherwise 0."""

    @property
    def last_read_block(self) -> int:
        """The number of the last block whose facts were read."""
        return self._last_read.number

    def _not_before_deployment(self, ref: _BlockRef) -> _BlockRef:
        """An operator can name a later `first_block`, to skip history that the Ethereum node no longer has."""
        return ref if ref.number >= self._before_deployment.number else self._before_deployment

    def remember_finality(self) -> None:
        if not self.has_finality:
            self._journal.put(_FINALITY_KEY, b"\1")
            self.has_finality = True

    async def mark_read(self, chain: Chain, number: int, facts: Sequence[FoundFact]) -> None:
        """Record that all blocks up to `number` were read, and that the `facts` in them were attested."""
        if facts:
            self.fact_log.add(facts)
            self._last_fact = await self._remember_block(chain, _FACT_KEY, facts[-1].block_number)
        self._last_read = await self._remember_block(chain, _READ_KEY, number)

    def rewind(self, rollback: Rollback | None) -> None:
        """Rewind after a rollback was reported to the ledger, so that the replacement blocks are read.

        If `rollback` is None, everything since the deployment is read again.
        """
        target = self._before_deployment
        if rollback is not None:
            self.fact_log.remove_lost(rollback.lost)
            target = _BlockRef(rollback.block_number, rollback.block_hash)
        for key in (_FACT_KEY, _READ_KEY):
            self._store_ref(key, target)
        self._last_read = self._last_fact = target
        self.trouble = self.fix = ""
        self.lost_fact_block = 0

    async def _remember_block(self, chain: Chain, key: str, number: int) -> _BlockRef:
        block = await kept_block(chain, number)
        ref = _BlockRef(number, b"" if block is None else block.hash)
        self._store_ref(key, ref)
        return ref

    def _store_ref(self, key: str, ref: _BlockRef) -> None:
        self._journal.put(key, ref.number.to_bytes(8, "big") + ref.hash)

    async def check_chain(self, chain: Chain, latest: ChainBlock) -> None:
        """Check that the chain is still the known one, and update `trouble`, `fix` and `lost_fact_block`.

        If only blocks after the last attested fact were replaced, rewind `last_read_block` to the block of that fact.
        """
        continues_head = self._head_hash and self._head_hash in {latest.hash, latest.parent}
        if continues_head and not self.trouble and not self.lost_fact_block:
            self._head_hash = latest.hash
            return
        self.lost_fact_block = 0
        self.trouble, self.fix = await self._diagnose(chain, latest)
        if not self.trouble and not await self._is_on_chain(chain, self._last_read):
            self._misses += 1
            block = await kept_block(chain, self._last_read.number)
            may_lag = not self._tolerates_rollback and (block is None or block.hash == self._last_read.hash)
            if may_lag and self._misses <= _LAGGING_CHECKS:
                self._head_hash = b""
                raise Unavailable(f"the provider lacks block {self._last_read.number}, which it had before")
            # Only blocks without facts were lost, but their replacements may have some.
            self._last_read = self._not_before_deployment(self._last_fact)
        self._misses = 0
        self._head_hash = latest.hash  # last, so that a check that an error has cut short is repeated

    async def _diagnose(self, chain: Chain, latest: ChainBlock) -> tuple[str, str]:
        """Return (trouble, fix), both empty if the node can go on. Set `lost_fact_block` if a rollback is found."""
        first_hash = await self._first_block_hash(chain)
        stored_hash = self._journal.get(_FIRST_KEY)
        if first_hash is not None and stored_hash is None:
            self._journal.put(_FIRST_KEY, first_hash)
        elif first_hash is not None and first_hash != stored_hash:
            return (
                "the chain was reset or swapped for another: its first block is not the one that we know",
                "start the node with the --rpc of the old chain, or restore its state; deposits are on that one alone",
            )
        if await self._is_on_chain(chain, self._last_fact):
            return "", ""
        number = self._last_fact.number
        if self._tolerates_rollback:
            self.lost_fact_block = number
            return "", ""
        if latest.number < number:
            return (
                f"the chain ends at block {latest.number}, the ledger knows block {number}: it was rolled back or is catching up",
                "wait until it has caught up, or restore a newer state of the chain",
            )
        self.lost_fact_block = number
        return (
            f"the chain was rolled back and went on differently: block {number}, which the ledger knows, is another one now",
            "wait until the new blocks are deep enough: then the ledger is told what was lost",
        )

    async def _first_block_hash(self, chain: Chain) -> bytes | None:
        """Return the hash of block 0, preferably as block 1 names it: anvil may recreate block 0 when it starts.

        None if both have expired. The block of the last fact then identifies the chain.
        """
        second = await kept_block(chain, 1)
        if second is not None and second.parent:
            return second.parent
        first = await kept_block(chain, 0)
        return None if first is None else first.hash

    async def _is_on_chain(self, chain: Chain, ref: _BlockRef) -> bool:
        """Return whether the chain still has this block. A block whose hash is unknown counts as present."""
        return not ref.hash or await still_has(chain, ref.number, ref.hash)
