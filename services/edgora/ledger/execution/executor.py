"""Execute committed blocks, and keep the results that later headers must state (ledger.md 3 and 8).

A lane is one sender's numbered sequence of transactions. A sender may have several lanes.

Each transaction runs at most once. Only the next sequence number of a lane runs, and that number is then consumed even
if the transaction fails. Senders that the application does not know can store nothing.

Each receipt's output begins with the transaction's kind, so no kind can produce the output of another.

A block's results appear in a header some blocks later. Until then they are kept in the state, under keys that begin
with LEDGER_KEY_PREFIX, so a replica that starts from a snapshot can check and build the next header.
"""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from edgora.ledger.config import Params
from edgora.ledger.execution.members import ValidatorSets
from edgora.ledger.execution.state_tree import FrozenState, StateTree
from edgora.ledger.execution.upgrades import Upgrades
from edgora.wire.codes import NOT_EXECUTED
from edgora.wire.encoding.hashing import merkle_root
from edgora.wire.errors import Broken
from edgora.wire.ledger.application import LEDGER_KEY_PREFIX, Application, Applied, OnChain, Outcome, Writes
from edgora.wire.ledger.blocks import BlockContext, Header, Kind, LedgerCode, OrderedTx, Receipt, SignedTx, Tx
from edgora.wire.ledger.restarts import is_restart
from edgora.wire.units import Digest
from edgora.wire.versions import check_version, rules_of

LANE_PREFIX = LEDGER_KEY_PREFIX + b"lane/"
"""Followed by the sender and the lane number (4 bytes). The value is the lane's next sequence number."""
RESULT_PREFIX = LEDGER_KEY_PREFIX + b"result/"
"""Followed by a height (8 bytes). The value is the state root BEFORE that block, then the block's receipt hashes."""
_LANE_NUMBER_OCTETS = 4

Lane = tuple[bytes, int]
"""(sender, lane number)."""


class BlockResult(NamedTuple):
    """The result of executing one block."""

    receipts: tuple[Receipt, ...]
    events: tuple[msgspec.Struct, ...]
    state_root: Digest
    substantial: bool
    """Whether the block produced anything that a later header must certify: receipts, events or application writes."""
    unconsumed: tuple[Lane, ...]
    """Lanes of transactions that did not run."""
    writes: Writes
    """The block's changes to the state."""


class _Results(NamedTuple):
    """The results of one block that a later header states: the state root after it, and its receipt hashes."""

    root: Digest
    receipt_hashes: tuple[bytes, ...]


class Executor:
    """Applies blocks to the application and keeps the state tree."""

    def __init__(self, application: Application, validators: Sequence[bytes], params: Params, version: int = 1) -> None:
        """`version` is the initial version of the rules. Raises Refused if this release does not know it."""
        check_version(version)
        self._application = application
        self.upgrades = Upgrades(version, validators)
        may_stay = getattr(application, "may_stay", None)
        link_keys = application.founders_link_keys if isinstance(application, OnChain) else ()
        self.members = ValidatorSets(validators, params, application.may_validate, may_stay, link_keys)
        self._lanes_per_sender = params.lanes_per_sender
        self._tree = StateTree(application.snapshot())
        self._lanes: dict[bytes, dict[int, int]] = {}
        """The next sequence number, by sender and then by lane number."""
        self._results_by_height: dict[int, _Results] = {0: _Results(self._tree.root, ())}
        """The results of recent blocks, by height."""
        self._pending_heights: dict[int, None] = {}  # an ordered set: heights whose results are in no header yet
        self.height = 0
        """The height of the last executed block."""

    @property
    def state_root(self) -> Digest:
        return self._tree.root

    def next_seq(self, lane: Lane) -> int:
        """The sequence number that runs next in this lane."""
        sender, number = lane
        return self._lanes.get(sender, {}).get(number, 0)

    def lanes(self, sender: bytes) -> Sequence[Lane]:
        """Return all lanes of a sender, sorted by number."""
        return [(sender, number) for number in sorted(self._lanes.get(sender, ()))]

    def knows(self, sender: bytes) -> bool:
        """Whether a transaction of this sender can have any effect."""
        return sender in self.members.validators or self._application.knows(sender)

    def lane_open(self, lane: Lane) -> bool:
        """Whether the sender has this lane or may still open it."""
        sender, number = lane
        lanes = self._lanes.get(sender)
        within_limit = lanes is None or number in lanes or len(lanes) < self._lanes_per_sender
        return within_limit or sender in self.members.validators

    def value(self, key: bytes) -> bytes | None:
        """A state value as of the executed height."""
        return self._tree.get(key)

    def freeze(self) -> FrozenState:
        return self._tree.freeze()

    # ---- header results ---------------------------------------------------------------------------------------------

    def root_after(self, height: int) -> Digest | None:
        """Return the state root after this height; None if it is not executed yet, or was dropped."""
        results = self._results_by_height.get(height)
        return None if results is None else results.root

    def last_receipts_height(self) -> int:
        """Return the height of the latest block whose receipts are in no header yet; 0 if there is none."""
        return max((h for h in self._pending_heights if self._results_by_height[h].receipt_hashes), default=0)

    def receipts_between(self, above: int, upto: int) -> tuple[Digest, int] | None:
        """Return the Merkle root and count of the receipts of blocks `above + 1` to `upto`; None if any is unknown."""
        leaves: list[bytes] = []
        for height in range(above + 1, upto + 1):
            results = self._results_by_height.get(height)
            if results is None:
                return None
            leaves += results.receipt_hashes
        return merkle_root(leaves), len(leaves)

    # ---- running ----------------------------------------------------------------------------------------------------

    def execute(
        self, header: Header, block_hash: bytes, txs: Sequence[SignedTx], hashes: Sequence[bytes]
    ) -> BlockResult:
        """Execute the next block. `hashes` are those of `txs`.

        Raises Broken if the application violates its interface.
        """
        assert header.height == self.height + 1
        writes: dict[bytes, bytes | None] = {}
        if is_restart(header):
            self.upgrades.restart(header.height, writes)
        version = self.upgrades.version_at(header.height)
        check_version(version, header.height)
        context = self._context(header, block_hash, version)
        ledger_outcomes = [self._run_in_ledger(signed.tx, context, writes) for signed in txs]
        self.upgrades.decide(header.height, writes)
        if is_restart(header):
            self.members.restart(header, block_hash, writes)
        elif self.members.finish_block(header.height, block_hash, writes):
            self.members.renew_view_for_returns(header, writes)
            self.upgrades.set_validators(self.members.addresses)
        to_run = [OrderedTx(hashes[i], txs[i].tx) for i, outcome in enumerate(ledger_outcomes) if outcome is None]
        applied = self._apply(context, to_run)
        app_outcomes = iter(applied.outcomes)
        all_outcomes = [next(app_outcomes) if outcome is None else outcome for outcome in ledger_outcomes]
        receipts = tuple(
            Receipt(hashes[i], header.height, i, outcome.code, txs[i].tx.kind.to_bytes(2, "big") + outcome.output)
            for i, outcome in enumerate(all_outcomes)
        )
        leaves = tuple(receipt.struct_hash() for receipt in receipts)
        writes.update(applied.writes)
        for height in [h for h in self._pending_heights if h <= header.exec_height]:  # now in a header
            del self._pending_heights[height]
            writes[_result_key(height)] = None
        root_before = self._tree.root  # the entry below cannot hold the root after the block, which depends on it
        writes[_result_key(header.height)] = root_before + b"".join(leaves)
        self._pending_heights[header.height] = None
        self._tree.write(writes)
        self.height = header.height
        root_after = self._tree.root
        self._results_by_height[header.height] = _Results(root_after, leaves)
        substantial = bool(receipts or applied.writes or applied.events)
        unconsumed = tuple((txs[r.index].tx.sender, txs[r.index].tx.lane) for r in receipts if r.code in NOT_EXECUTED)
        return BlockResult(receipts, tuple(applied.events), root_after, substantial, unconsumed, writes)

    def _context(self, header: Header, block_hash: bytes, version: int) -> BlockContext:
        members, restart = self.members, None
        if is_restart(header):
            _, second = members.terms_after_restart(header.height)
            restart = (second.number, second.first_height)
        return BlockContext(
            header.height, header.time_ms, block_hash, header.proposer, version, members.elected_addresses, restart
        )

    def _run_in_ledger(self, tx: Tx, block: BlockContext, writes: dict[bytes, bytes | None]) -> Outcome | None:
        """Return the outcome of a transaction that the ledger handles itself, or None if the application must run it.

        State changes, such as the consumed sequence number, are added to `writes`.
        """
        lane, version = (tx.sender, tx.lane), block.version
        if not self.knows(tx.sender):
            return Outcome(LedgerCode.UNKNOWN_SENDER)
        if not self.lane_open(lane):
            return Outcome(LedgerCode.TOO_MANY_LANES)
        due = self.next_seq(lane)
        if tx.seq != due:
            return Outcome(LedgerCode.DUPLICATE if tx.seq < due else LedgerCode.SEQ_GAP)
        self._lanes.setdefault(tx.sender, {})[tx.lane] = tx.seq + 1
        writes[_lane_key(*lane)] = (tx.seq + 1).to_bytes(8, "big")
        if tx.kind == Kind.RECONFIG:
            return (
                self.members.approve(tx, version, writes)
                or self.members.ask_to_return(tx, version, block.time_ms, writes)
                or self.upgrades.approve(tx.sender, tx.payload, writes)
            )
        if tx.kind == Kind.EVIDENCE and not rules_of(version).evidence:
            return Outcome(LedgerCode.BAD_PAYLOAD)
        return Outcome(LedgerCode.OK) if tx.kind == Kind.NOOP else None

    def _apply(self, context: BlockContext, txs: Sequence[OrderedTx]) -> Applied:
        """Run the transactions in the application. Raises Broken if it miscounts outcomes or writes a ledger key."""
        applied = self._application.apply(context, txs)
        if len(applied.outcomes) != len(txs):
            raise Broken(f"the application answered {len(applied.outcomes)} of {len(txs)} transactions")
        if any(key.startswith(LEDGER_KEY_PREFIX) for key in applied.writes):
            raise Broken(f"the application wrote under {LEDGER_KEY_PREFIX!r}, which is the ledger's")
        return applied

    def forget_below(self, height: int) -> None:
        """Drop the results below this height, which no future header can refer to."""
        for old_height in [h for h in self._results_by_height if h < height]:
            del self._results_by_height[old_height]

    # ---- snapshots --------------------------------------------------------------------------------------------------

    def restore(self, header: Header, state: dict[bytes, bytes], root: bytes) -> None:
        """Load the state after this header's block. Raises Broken if `state` does not hash to `root`."""
        tree = StateTree(state)
        if tree.root != root:
            raise Broken(f"the snapshot of height {header.height} has another state root than it claims")
        self._tree = tree
        self._restore_rules(state)
        check_version(self.upgrades.version_at(header.height + 1), header.height + 1)
        self._application.restore({key: value for key, value in state.items() if not key.startswith(LEDGER_KEY_PREFIX)})
        self._lanes, self._pending_heights = {}, {}
        self._results_by_height = {header.exec_height: _Results(Digest(header.state_root), ())}
        self.height = header.height
        for key in sorted(key for key in state if key.startswith(LANE_PREFIX)):
            self._load_lane(key, state[key])
        result_keys = sorted(key for key in state if key.startswith(RESULT_PREFIX))
        # Each entry begins with the state root before its block, which is the root after the previous block.
        roots = [state[key][:32] for key in result_keys[1:]] + [root]
        for key, root_after in zip(result_keys, roots, strict=True):
            self._load_results(key, state[key], root_after)

    def _restore_rules(self, state: dict[bytes, bytes]) -> None:
        """Load the validator set and the versions of the rules."""
        self.members.restore(state)
        self.upgrades.restore(state)
        self.upgrades.set_validators(self.members.addresses)

    def _load_lane(self, key: bytes, value: bytes) -> None:
        """Load a state entry under LANE_PREFIX."""
        sender = key[len(LANE_PREFIX) : -_LANE_NUMBER_OCTETS]
        number = int.from_bytes(key[-_LANE_NUMBER_OCTETS:], "big")
        self._lanes.setdefault(sender, {})[number] = int.from_bytes(value, "big")

    def _load_results(self, key: bytes, value: bytes | None, root_after: bytes) -> None:
        """Load a state entry under RESULT_PREFIX.

        `MirrorExecutor` also passes deletions: a `value` of None means that a header has stated these results.
        """
        height = int.from_bytes(key[len(RESULT_PREFIX) :], "big")
        if value is None:
            self._pending_heights.pop(height, None)
            return
        self._pending_heights[height] = None
        leaves = tuple(value[i : i + 32] for i in range(32, len(value), 32))  # skip the root before the block
        self._results_by_height[height] = _Results(Digest(root_after), leaves)


def _lane_key(sender: bytes, lane: int) -> bytes:
    return LANE_PREFIX + sender + lane.to_bytes(_LANE_NUMBER_OCTETS, "big")


def _result_key(height: int) -> bytes:
    return RESULT_PREFIX + height.to_bytes(8, "big")
