"""What the simulator knows whatever the disks have lost: every executed block, and every honest signature."""

from collections import defaultdict
from typing import NamedTuple

from edgora.lab.protocol_sim.machines.environment import LEDGER_DOMAIN
from edgora.lab.protocol_sim.signatures import KeyRegistry
from edgora.lab.protocol_sim.violation import Violation
from edgora.lab.protocol_sim.workload.counter import CounterApp
from edgora.ledger.effects import Executed
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Block, Certificate, Header, Kind, Phase
from edgora.wire.ledger.restarts import is_restart

COUNTER = b"operations"
_OPERATIONS_PER_BATCH = 5


class BatchingApp(CounterApp):
    """An `OnChain` application. Clients add to one counter, and every few additions freeze a batch."""

    founders_link_keys: tuple[bytes, ...] = ()

    @property
    def last_batch_id(self) -> int:
        return self._read_counter(b"n/" + COUNTER) // _OPERATIONS_PER_BATCH


class BlockRecord(NamedTuple):
    block: Block
    state_root: bytes
    operations: int
    """The counter after this block."""

    @property
    def batch_id(self) -> int:
        return self.operations // _OPERATIONS_PER_BATCH


class Blocks:
    """The tree of executed blocks. It may branch only where a restart block drops the other branch."""

    def __init__(self, genesis: Header) -> None:
        self.records: dict[bytes, BlockRecord] = {genesis.hash: BlockRecord(Block(genesis, ()), b"", 0)}
        self.children: dict[bytes, list[bytes]] = defaultdict(list)
        self.certificates: dict[bytes, Certificate] = {}
        self.chain: list[bytes] = [genesis.hash]
        """The hashes of the blocks that no restart has dropped, by height."""
        self.restarts: list[Header] = []

    def header(self, block_hash: bytes) -> Header:
        return self.records[block_hash].block.header

    def add(self, executed: Executed) -> bool:
        """Return True if the block is new. Raises Violation at a fork."""
        header = executed.block.header
        block_hash = header.hash
        if executed.certificate is not None:
            self.certificates.setdefault(block_hash, executed.certificate)
        if block_hash in self.records:
            self.check_state(block_hash, executed.state_root)
            return False
        if header.parent not in self.records:
            raise Violation("P1", f"block {header.height} is executed before its parent")
        results = zip(executed.block.txs, executed.receipts, strict=True)
        added = sum(signed.tx.kind == Kind.TASK and receipt.code == 0 for signed, receipt in results)
        operations = self.records[header.parent].operations + added
        self.records[block_hash] = BlockRecord(executed.block, executed.state_root, operations)
        siblings = self.children[header.parent]
        if not is_restart(header) and not all(is_restart(self.header(sibling)) for sibling in siblings):
            raise Violation("P1", f"two blocks of height {header.height} are committed")
        siblings.append(block_hash)
        if is_restart(header):
            if all(header.time_ms > earlier.time_ms for earlier in self.restarts):
                self._follow(block_hash)
            self.restarts.append(header)
        elif header.parent == self.chain[-1]:
            self.chain.append(block_hash)
        return True

    def _follow(self, block_hash: bytes) -> None:
        self.chain = [block_hash]
        while (header := self.header(self.chain[0])).height:
            self.chain.insert(0, header.parent)

    def check_state(self, block_hash: bytes, state_root: bytes) -> None:
        record = self.records.get(block_hash)
        if record is None or record.state_root != state_root:
            raise Violation("P2", f"two states follow block {block_hash.hex()[:8]}")

    def is_kept(self, block_hash: bytes) -> bool:
        """False also for a block that its replica has executed, but not yet flushed and published."""
        return block_hash in self.records and not self.is_dropped(block_hash)

    def is_in_dropped_epoch(self, block_hash: bytes) -> bool:
        """Whether a restart has dropped this block, and also a handover that leads to it."""
        while self.is_dropped(block_hash):
            header = self.header(block_hash)
            if any(header.next_epoch):
                return True
            block_hash = header.parent
        return False

    def is_dropped(self, block_hash: bytes) -> bool:
        height = self.header(block_hash).height
        return self.chain[height : height + 1] != [block_hash]


def signed_item(message: pbft.Message) -> pbft.SignedItem | None:
    match message:
        case pbft.Prepare() | pbft.Commit():
            return pbft.SignedVote(message.vote(), message.signature)
        case pbft.PrePrepare():
            return pbft.SignedVote(message.vote(message.header.hash), message.signature)
        case pbft.ViewChange():
            return pbft.SignedViewChange(message.body, message.signature)
        case pbft.CheckpointVote():
            return pbft.SignedCheckpoint(message.body, message.signature)
        case _:
            return None


class Signatures:
    """All that one key has sent, over all its lives."""

    def __init__(self, registry: KeyRegistry) -> None:
        self._recover = registry.recover
        self.items: dict[bytes, pbft.SignedItem] = {}
        self.harmless: set[bytes] = set()
        """The signatures from before its last return or restart."""
        self._groups: dict[tuple[object, ...], list[pbft.SignedItem]] = defaultdict(list)

    def add(self, item: pbft.SignedItem) -> pbft.Evidence | None:
        """Return evidence that the item makes with an earlier one."""
        self.items[item.signature] = item
        groups, offence = self._groups, pbft.Offence
        pairs: list[tuple[int, pbft.SignedItem, pbft.SignedItem]]
        if isinstance(item, pbft.SignedVote):
            vote = item.vote
            group = groups[vote.phase, vote.epoch, *vote.rank]
            pairs = [(offence.DOUBLE_VOTE, other, item) for other in group]
            if vote.phase == Phase.COMMIT:
                pairs += [(offence.FORGOTTEN_TIP, item, change) for change in groups["changes", vote.epoch]]
                groups["commits", vote.epoch].append(item)
        elif isinstance(item, pbft.SignedViewChange):
            group = groups["changes", item.body.epoch]
            pairs = [(offence.FORGOTTEN_TIP, commit, item) for commit in groups["commits", item.body.epoch]]
        else:
            group = groups["checkpoints", item.body.height]
            pairs = [(offence.DOUBLE_CHECKPOINT, other, item) for other in group]
        group.append(item)
        candidates = (pbft.Evidence(0, kind, 0, first, second) for kind, first, second in pairs)
        return next((found for found in candidates if pbft.find_offender(found, LEDGER_DOMAIN, self._recover)), None)
