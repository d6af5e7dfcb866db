"""A slow reference implementation that re-executes each committed block (ledger.md 19: P2, P6).

It follows ledger.md 3 and 8 and shares no execution code with the ledger, so a bug in the ledger shows as a mismatch.
For the same reason it repeats the ledger's constants. P2 is the property that every committed block is valid, and P6
that each transaction takes effect exactly once. `agreement` checks P6 against the receipts that are computed here.
"""

from collections.abc import Callable, Mapping, Sequence

from edgora.lab.protocol_sim.violation import Violation
from edgora.ledger.config import Params
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak, merkle_root
from edgora.wire.errors import WireError
from edgora.wire.ledger.application import Application, Applied, Outcome
from edgora.wire.ledger.blocks import (
    Block,
    BlockContext,
    Epoch,
    Header,
    Kind,
    LedgerCode,
    OrderedTx,
    Receipt,
    Tx,
    Upgrade,
)
from edgora.wire.ledger.members import NextMembers

BUCKETS = 4096
MAX_LANES = 16  # per sender; a lane is a numbered sequence of its transactions
MAX_TX_OCTETS = 16 * 1024
MAX_BLOCK_OCTETS = 512 * 1024
UPGRADE_DELAY_BLOCKS = 16
OK = LedgerCode.OK
_LEDGER_KINDS = frozenset((Kind.RECONFIG, Kind.NOOP))
"""The application executes all other kinds."""

# The prefixes of the ledger's own state keys.
_LANE_PREFIX = b"\x00ledger/lane/"
_RESULT_PREFIX = b"\x00ledger/result/"
_UPGRADE_APPROVAL_PREFIX = b"\x00ledger/approval/"
_SET_APPROVAL_PREFIX = b"\x00ledger/member-approval/"
_EPOCH_PREFIX = b"\x00ledger/epoch/"


def _result_key(height: int) -> bytes:
    return _RESULT_PREFIX + height.to_bytes(8, "big")


def _min_quorum(n: int) -> int:
    """Return the smallest size at which any two sets out of `n` validators share a correct validator."""
    max_faulty = (n - 1) // 3
    return next(size for size in range(n + 1) if 2 * size - n > max_faulty)


def state_root_of(state: Mapping[bytes, bytes]) -> bytes:
    """Compute the state root from scratch, from the keys and values alone."""
    buckets: dict[int, list[bytes]] = {}
    for key in sorted(state):
        value = state[key]
        packed = len(key).to_bytes(4, "big") + key + len(value).to_bytes(4, "big") + value
        bucket = int.from_bytes(keccak(key)[:2], "big") >> 4  # the first 12 bits of the key's hash
        buckets.setdefault(bucket, []).append(packed)
    # A Merkle tree over the buckets. Buckets are hashed with the prefix 2, and inner nodes with the prefix 1.
    level = {index: bytes(keccak(b"\x02" + b"".join(pairs))) for index, pairs in buckets.items()}
    empty = bytes(keccak(b"\x02"))  # the hash of an empty subtree at the current level
    width = BUCKETS
    while width > 1:
        level = {
            index: bytes(keccak(b"\x01" + level.get(2 * index, empty) + level.get(2 * index + 1, empty)))
            for index in sorted({index >> 1 for index in level})
        }
        empty = bytes(keccak(b"\x01" + empty + empty))
        width //= 2
    return level.get(0, empty)


class Reference:
    """The expected chain: its headers, receipts, validator sets and state."""

    def __init__(
        self,
        genesis: Header,
        validators: Sequence[bytes],
        domain: Domain,
        recover: Callable[[bytes, bytes], bytes],
        application: Application,
        params: Params,
        version: int,
    ) -> None:
        self.headers = [genesis]
        self.receipts: list[tuple[Receipt, ...]] = [()]
        self.first_receipt: dict[bytes, Receipt] = {}
        """The first receipt of each transaction, by its hash."""
        self.ran: tuple[list[OrderedTx], Applied] = [], Applied((), {}, ())
        """What the application ran in the last block, and its result. `protocol_sim.world` hands both to `Load.check`."""
        self.application = application
        self.validator_sets = [tuple(validators)]
        """The validators of each epoch, by index."""
        self.upcoming_epoch: tuple[int, NextMembers] | None = None
        """The approved change that is not yet in effect, as (first height of the new epoch, validator set)."""
        self._set_approvals: dict[bytes, NextMembers] = {}
        self.domain = domain
        self.recover = recover
        self._params = params
        self._next_seq: dict[bytes, dict[int, int]] = {}
        """The next sequence number, by sender and lane."""
        self.upgrades = [Upgrade(version, height=0)]
        """Each version of the rules, with the height at which it takes effect."""
        self._upgrade_approvals: dict[bytes, Upgrade] = {}
        self._state: dict[bytes, bytes] = dict(application.snapshot())
        self.roots = [state_root_of(self._state)]
        """The state root after each height, as reported by the first replica that published it."""

    @property
    def height(self) -> int:
        return len(self.headers) - 1

    @property
    def epoch(self) -> int:
        """The epoch of the next block."""
        return len(self.validator_sets) - 1

    @property
    def validators(self) -> tuple[bytes, ...]:
        return self.validator_sets[-1]

    def commit(self, block: Block, reported_root: bytes) -> None:
        """Validate and execute the next block. Raises Violation. `reported_root` is only stored, for `check_root`."""
        hashes = self._check_block(block)
        receipts = self._execute(block, hashes)
        self.headers.append(block.header)
        self.receipts.append(receipts)
        self.roots.append(reported_root)
        for receipt in receipts:
            self.first_receipt.setdefault(receipt.tx_hash, receipt)

    def expected_seq(self, tx: Tx) -> int:
        """Return the next expected sequence number in the transaction's lane."""
        return self._next_seq.get(tx.sender, {}).get(tx.lane, 0)

    def check_root(self) -> None:
        if state_root_of(self._state) != self.roots[-1]:
            raise Violation("P2", f"the state root after block {self.height} is not that of its pairs")

    # ---- validity ----------------------------------------------------------------------------------------------------

    def _check_block(self, block: Block) -> list[bytes]:
        """Raise Violation unless the block is valid. Return the hashes of its transactions."""
        header, parent = block.header, self.headers[-1]
        hashes = [bytes(signed.tx.digest(self.domain)) for signed in block.txs]
        leaves = [digest + signed.signature for digest, signed in zip(hashes, block.txs, strict=True)]
        # A header states the results of the blocks up to its `exec_height`, which is below its own height.
        # The lag is at most `window` + 1, where `window` is the most blocks that a primary may have in flight.
        certified = [r for h in range(parent.exec_height + 1, header.exec_height + 1) for r in self.receipts[h]]
        octets = sum(len(encode(signed)) for signed in block.txs)
        rules: list[tuple[bool, str]] = [
            (header.height == parent.height + 1, f"height {header.height} after {parent.height}"),
            (header.parent == parent.struct_hash(), "parent hash is not that of the block below"),
            (header.epoch == self.epoch, f"epoch {header.epoch}, not {self.epoch}"),
            (header.time_ms > parent.time_ms, f"time {header.time_ms} is not above its parent's {parent.time_ms}"),
            (header.proposer in self.validators, "proposer is not a validator"),
            (header.next_epoch == self._expected_next_epoch(header.height), "names a next epoch that nobody decided"),
            (parent.exec_height <= header.exec_height < header.height, f"execHeight {header.exec_height}"),
            (header.height - header.exec_height <= self._params.window + 1, "certifies results too late"),
            (header.tx_count == len(block.txs) <= self._params.block_txs, f"{len(block.txs)} transactions"),
            (octets <= MAX_BLOCK_OCTETS, f"{octets} octets of transactions"),
            (header.tx_root == merkle_root(leaves), "txRoot"),
            (len(set(hashes)) == len(hashes), "holds one transaction twice"),
            (header.receipt_count == len(certified), f"receiptCount {header.receipt_count}, not {len(certified)}"),
            (header.exec_height < header.height and header.state_root == self.roots[header.exec_height], "stateRoot"),
            (header.receipt_root == merkle_root([r.struct_hash() for r in certified]), "receiptRoot"),
        ]
        for holds, problem in rules:
            if not holds:
                raise Violation("P2", f"committed block {header.height}: {problem}")
        for digest, signed in zip(hashes, block.txs, strict=True):
            self._check_tx(header.height, digest, signed.tx, signed.signature)
        return hashes

    def _check_tx(self, height: int, digest: bytes, tx: Tx, signature: bytes) -> None:
        label = f"committed block {height}, transaction {digest.hex()[:12]}"
        if self.recover(digest, signature) != tx.sender:
            raise Violation("P2", f"{label}: not signed by its sender")
        if not height <= tx.valid_until <= height + self._params.validity_window:
            raise Violation("P2", f"{label}: valid until {tx.valid_until}")
        if tx.kind not in set(Kind):
            raise Violation("P2", f"{label}: unknown kind {tx.kind}")
        if len(encode(tx)) > MAX_TX_OCTETS:
            raise Violation("P2", f"{label}: {len(encode(tx))} octets")

    # ---- execution ---------------------------------------------------------------------------------------------------

    def _execute(self, block: Block, hashes: Sequence[bytes]) -> tuple[Receipt, ...]:
        header = block.header
        codes = [self._advance_lane(signed.tx) for signed in block.txs]
        version = max(upgrade.version for upgrade in self.upgrades if upgrade.height <= header.height)
        app_indices = [i for i, code in enumerate(codes) if code == OK and block.txs[i].tx.kind not in _LEDGER_KINDS]
        epoch_validators = self.validators if self.epoch else ()  # a `BlockContext` lists none in the first epoch
        context = BlockContext(
            header.height, header.time_ms, header.struct_hash(), header.proposer, version, epoch_validators
        )
        ordered = [OrderedTx(hashes[i], block.txs[i].tx) for i in app_indices]
        applied = self.application.apply(context, ordered)
        self.ran = ordered, applied
        outcomes = dict(zip(app_indices, applied.outcomes, strict=True))
        receipts = []
        for index, (digest, signed, code) in enumerate(zip(hashes, block.txs, codes, strict=True)):
            if index in outcomes:
                outcome = outcomes[index]
            elif code != OK or signed.tx.kind == Kind.NOOP:
                outcome = Outcome(code)
            else:  # a RECONFIG approves either a validator set or an upgrade
                set_outcome = self._approve_set(signed.tx)
                outcome = self._approve_upgrade(signed.tx) if set_outcome is None else set_outcome
            output = signed.tx.kind.to_bytes(2, "big") + outcome.output
            receipts.append(Receipt(digest, header.height, index, outcome.code, output))
        self._decide_upgrade(header.height)
        self._change_epoch(header)
        self._write(applied.writes)
        self._write_ledger_keys(block, codes, receipts)
        return tuple(receipts)

    def _write_ledger_keys(self, block: Block, codes: Sequence[int], receipts: Sequence[Receipt]) -> None:
        """Store the lanes that advanced and the block's results. Delete results up to the header's `exec_height`."""
        header = block.header
        for signed, code in zip(block.txs, codes, strict=True):
            if code == OK:
                tx = signed.tx
                self._state[_LANE_PREFIX + tx.sender + tx.lane.to_bytes(4, "big")] = (tx.seq + 1).to_bytes(8, "big")
        self._write({_result_key(h): None for h in range(header.exec_height + 1)})
        leaves = b"".join(receipt.struct_hash() for receipt in receipts)
        root_before_block = self.roots[-1]  # the state cannot hold its own root
        self._write({_result_key(header.height): root_before_block + leaves})

    def _approve_upgrade(self, tx: Tx) -> Outcome:
        """Execute a validator's approval of an upgrade."""
        try:
            upgrade = decode(tx.payload, Upgrade)
        except WireError:
            return Outcome(LedgerCode.BAD_PAYLOAD)
        if tx.sender not in self.validators:
            return Outcome(LedgerCode.BAD_PAYLOAD)
        newest = self.upgrades[-1].version
        if upgrade.version <= newest:
            return Outcome(LedgerCode.UPGRADE_OLD, encode((upgrade.version, newest)))
        self._upgrade_approvals[tx.sender] = upgrade
        self._write({_UPGRADE_APPROVAL_PREFIX + tx.sender: encode(upgrade)})
        return Outcome(OK)

    def _decide_upgrade(self, height: int) -> None:
        """If a quorum has approved a version, schedule it to take effect `UPGRADE_DELAY_BLOCKS` later."""
        member_approvals = [
            approval for validator, approval in self._upgrade_approvals.items() if validator in self.validators
        ]
        for version in {approval.version for approval in member_approvals}:
            # A validator names the height from which its approval counts.
            approvals = [a for a in member_approvals if a.version == version and a.height <= height]
            if len(approvals) >= _min_quorum(len(self.validators)):
                self.upgrades.append(Upgrade(version, height + UPGRADE_DELAY_BLOCKS))
                self._write({_UPGRADE_APPROVAL_PREFIX + validator: None for validator in self._upgrade_approvals})
                self._write({b"\x00ledger/upgrades": encode(self.upgrades[1:])})  # without the genesis version
                self._upgrade_approvals = {}
                return

    def _expected_next_epoch(self, height: int) -> bytes:
        """Return the expected `next_epoch` field of the header at this height."""
        if self.upcoming_epoch is None:
            return bytes(32)
        first_height, next_set = self.upcoming_epoch
        if first_height != height + 1:  # only the last block of an epoch names the next one
            return bytes(32)
        members = next_set.members
        addresses = keccak(b"".join(member.address for member in members))
        return Epoch(self.epoch + 1, height + 1, addresses, keccak(encode(members))).struct_hash()

    def _approve_set(self, tx: Tx) -> Outcome | None:
        """Execute an approval of the next validator set. Return None if `tx` does not count as one."""
        try:
            next_set = decode(tx.payload, NextMembers)
        except WireError:
            return None
        if tx.sender not in self.validators:
            return None
        if self.upcoming_epoch is not None:
            first_height, _ = self.upcoming_epoch
            return Outcome(LedgerCode.EPOCH_DECIDED, encode((first_height,)))
        if next_set.epoch != self.epoch + 1:
            return Outcome(LedgerCode.EPOCH_OTHER, encode((next_set.epoch, self.epoch + 1)))
        self._set_approvals[tx.sender] = next_set
        self._write({_SET_APPROVAL_PREFIX + tx.sender: encode(next_set)})
        return Outcome(OK)

    def _change_epoch(self, header: Header) -> None:
        """Enter the upcoming epoch if it is due. If there is none, schedule the set that a quorum has approved."""
        height = header.height
        if self.upcoming_epoch is not None:
            first_height, next_set = self.upcoming_epoch
            if first_height == height + 1:
                self.validator_sets.append(tuple(member.address for member in next_set.members))
                # The fields of an `EpochRecord`. The last is the hash of the previous epoch's last block.
                epoch_record = [self.epoch, first_height, next_set.members, bytes(header.struct_hash())]
                self._write(
                    {b"\x00ledger/upcoming": None, _EPOCH_PREFIX + self.epoch.to_bytes(8, "big"): encode(epoch_record)}
                )
                self.upcoming_epoch = None
            return
        for next_set in set(self._set_approvals.values()):
            if sum(other == next_set for other in self._set_approvals.values()) >= _min_quorum(len(self.validators)):
                # Execution lags, and replicas must know of the change when they check the epoch's last header.
                first_height = height + self._params.window + 2
                first_height += -first_height % self._params.checkpoint_interval  # round up to a multiple
                self.upcoming_epoch = first_height, next_set
                self._write({_SET_APPROVAL_PREFIX + validator: None for validator in self._set_approvals})
                epoch_record = [next_set.epoch, first_height, next_set.members, bytes(32)]  # no last block to hash yet
                self._write({b"\x00ledger/upcoming": encode(epoch_record)})
                self._set_approvals = {}
                return

    def _write(self, writes: Mapping[bytes, bytes | None]) -> None:
        for key, value in writes.items():
            if value is None:
                self._state.pop(key, None)
            else:
                self._state[key] = value

    def _advance_lane(self, tx: Tx) -> int:
        """Use up the transaction's sequence number and return OK, or return the code that says why it cannot run."""
        if not self.application.knows(tx.sender) and tx.sender not in self.validators:
            return LedgerCode.UNKNOWN_SENDER
        lanes = self._next_seq.get(tx.sender, {})
        if tx.lane not in lanes and len(lanes) >= MAX_LANES and tx.sender not in self.validators:
            return LedgerCode.TOO_MANY_LANES
        next_seq = lanes.get(tx.lane, 0)
        if tx.seq != next_seq:
            return LedgerCode.DUPLICATE if tx.seq < next_seq else LedgerCode.SEQ_GAP
        self._next_seq.setdefault(tx.sender, {})[tx.lane] = next_seq + 1
        return LedgerCode.OK
