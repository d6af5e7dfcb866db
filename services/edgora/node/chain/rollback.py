"""Finds the facts that a chain rollback removed, and the facts that cancel them on the ledger (contracts.md 9).

A fact is an event of the contract. It enters the ledger once a quorum of validators has attested it.

The ledger never retracts a fact. If a fact's block disappears, the validators attest the opposite fact, at a chain
position derived from that of the lost fact. For example, a lost deposit is taken out of its user's account, so that the
tasks of all other users can still be paid. A transaction that is mined again in another block is a new fact.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from edgora.ports.chain import Chain, ChainBlock, FoundFact, HistoryExpired
from edgora.ports.journal import Journal
from edgora.wire.chain.coins import format_ether
from edgora.wire.encoding.codec import decode, encode, from_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market.transactions import (
    BatchSettled,
    ChainFact,
    Deposited,
    EpochAdvanced,
    Exited,
    ExitRequested,
    Head,
    OfferOpened,
    OfferRefunded,
    ServerRegistered,
)

MAX_FACTS = 256
"""The number of recent facts in the log. A rollback that loses more facts cannot be reported to the ledger."""
_COUNT_KEY = "chain.facts"
"""The journal key of the total number of logged facts."""
_ENTRY_KEY = "chain.facts.{}"
"""The journal key of one entry in the ring buffer of facts: the block number in 8 bytes, then the encoded fact."""
_MISSING_KEY = "chain.missing"
"""The journal key of the lost deposits."""


async def kept_block(chain: Chain, number: int) -> ChainBlock | None:
    """Return the block; None if there is none yet, or if the Ethereum node has dropped it as old history."""
    try:
        return await chain.block(number)
    except HistoryExpired:
        return None


async def still_has(chain: Chain, number: int, block_hash: bytes) -> bool:
    """Return whether a block is still part of the chain.

    A rollback leaves another block at that number, or a shorter chain. A gap below the newest block is expired history,
    which some clients report as an error and others as no block at all.
    """
    block = await kept_block(chain, number)
    if block is None and number <= (await chain.latest()).number:
        block = await kept_block(chain, number)  # the chain may have grown between the two calls
        return block is None or block.hash == block_hash
    return block is not None and block.hash == block_hash


def cancelling_fact(lost: ChainFact) -> ChainFact | None:
    """Return the fact that cancels a lost fact on the ledger, or None if the loss harms no other user."""
    inverse: Exited | Deposited | ExitRequested | OfferRefunded
    match lost.fact:
        case Deposited(ue, wei):
            inverse = Exited(ue, wei)
        case Exited(ue, wei):
            inverse = Deposited(ue, wei)
        case ExitRequested(ue, _):
            inverse = ExitRequested(ue, 0)  # an exit time of 0 means that no exit is pending
        case OfferOpened(offer, ue, wei, _):
            inverse = OfferRefunded(offer, ue, wei)
        case _:
            return None
    return ChainFact(keccak(b"lost" + lost.block_hash), lost.tx_index, lost.log_index, inverse)


async def describe_fatal_loss(chain: Chain, lost: Iterable[ChainFact]) -> str:
    """Describe a loss that leaves the contract unable to pay anyone. Return "" if there is no such loss."""
    if await chain.code_hash(chain.market) is None:
        return "the contract"
    head = await chain.head()
    for fact in lost:
        match fact.fact:
            case BatchSettled(batch_id) if batch_id > head.batch_id:
                return f"the payment of batch {batch_id}"
            case EpochAdvanced(epoch) if epoch > head.epoch:
                return f"the validators of epoch {epoch}"
            case ServerRegistered(server) if await chain.server(server) is None:
                return f"the registration of server {server}"
    return ""


def fatal_loss_fix(*, is_development: bool) -> str:
    """Return the way out of such a loss."""
    how = " (`docker compose down --volumes`, or `edgora up` with another --folder)" if is_development else ""
    return f"restore a state of the chain that has it, or begin a new consortium{how}; until then nothing is paid"


class Rollback(NamedTuple):
    """The facts that a rollback removed (`lost`, newest first), and the block of the newest surviving fact.

    If no fact survived, `block_number` is the block before the deployment and `block_hash` is empty.
    """

    lost: Sequence[ChainFact]
    block_number: int
    block_hash: bytes


class FactLog:
    """A persistent log of the newest facts that this node attested, and of the deposits that the chain lost."""

    def __init__(self, journal: Journal, start_block: int, last_fact: tuple[int, bytes]) -> None:
        """`start_block` is the number of the block before the deployment.

        `last_fact` is the (number, hash) of the newest block with an attested fact. It seeds the log if the journal
        comes from an earlier release that kept no log.
        """
        self._journal, self._start_block = journal, start_block
        count = journal.get(_COUNT_KEY)
        self._count = int.from_bytes(count or b"", "big")
        self._lost_deposits = decode(journal.get(_MISSING_KEY) or encode(()), tuple[ChainFact, ...])
        number, block_hash = last_fact
        if count is None and block_hash:
            # A placeholder that only marks the block. The facts up to that block are unknown.
            self.add([FoundFact(number, ChainFact(block_hash, tx_index=0, log_index=0, fact=Head(number, time_s=0)))])

    def add(self, facts: Sequence[FoundFact]) -> None:
        """Log attested facts. A lost deposit that is among them has been made again, and is no longer missing."""
        self._count += len(facts[:-MAX_FACTS])  # these would be overwritten at once
        for item in facts[-MAX_FACTS:]:
            entry = item.block_number.to_bytes(8, "big") + encode(item.fact)
            self._journal.put(_ENTRY_KEY.format(self._count % MAX_FACTS), entry)
            self._count += 1
        self._journal.put(_COUNT_KEY, self._count.to_bytes(8, "big"))
        missing = list(self._lost_deposits)
        for item in facts:
            repeated = next((lost for lost in missing if lost.fact == item.fact.fact), None)
            if repeated is not None:
                missing.remove(repeated)
        if len(missing) < len(self._lost_deposits):
            self._set_lost_deposits(missing)

    async def find_rollback(self, chain: Chain) -> Rollback | None:
        """Return the facts that the chain lost, or None if the rollback reaches back further than this log."""
        lost: list[ChainFact] = []
        oldest_kept = max(self._count - MAX_FACTS, 0)
        for index in reversed(range(oldest_kept, self._count)):
            entry = self._journal.get(_ENTRY_KEY.format(index % MAX_FACTS))
            if not entry:  # a newer fact overwrote this one, and `remove_lost` erased it
                return None
            number, fact = int.from_bytes(entry[:8], "big"), decode(entry[8:], ChainFact)
            if await still_has(chain, number, fact.block_hash):
                return Rollback(lost, number, fact.block_hash)
            if isinstance(fact.fact, Head):  # the placeholder from `__init__`: the log knows nothing older
                return None
            lost.append(fact)
        log_is_complete = self._count <= MAX_FACTS
        return Rollback(lost, self._start_block, block_hash=b"") if log_is_complete else None

    def remove_lost(self, lost: Sequence[ChainFact]) -> None:
        """Remove lost facts from the log after their loss was reported to the ledger. Remember the lost deposits."""
        for _ in lost:
            self._count -= 1
            self._journal.put(_ENTRY_KEY.format(self._count % MAX_FACTS), b"")
        self._journal.put(_COUNT_KEY, self._count.to_bytes(8, "big"))
        self._set_lost_deposits((*self._lost_deposits, *(fact for fact in lost if isinstance(fact.fact, Deposited))))

    def _set_lost_deposits(self, lost: Iterable[ChainFact]) -> None:
        self._lost_deposits = tuple(lost)
        self._journal.put(_MISSING_KEY, encode(self._lost_deposits))

    @property
    def lost_deposits_message(self) -> str:
        """A message that lists the lost deposits that have not been made again, or "" if there are none."""
        deposits = [
            f"{format_ether(from_u96(lost.fact.wei))} of 0x{lost.fact.ue.hex()}"
            for lost in self._lost_deposits
            if isinstance(lost.fact, Deposited)
        ]
        if not deposits:
            return ""
        return f"a rollback of the chain lost deposits: {', '.join(deposits)}; they have to be made again"
