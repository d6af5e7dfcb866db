"""The configuration of a replica: its consortium, its validator index, and the parameters of ledger.md.

Replicas of one consortium differ only in `index` and `voting`.
"""

from collections.abc import Callable
from typing import Protocol

import msgspec

from edgora.wire.consortium.genesis import ConsensusParams
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import EMPTY_ROOT
from edgora.wire.ledger.blocks import Header, max_faulty, quorum
from edgora.wire.units import ZERO_ADDRESS, Address

Recover = Callable[[bytes, bytes], bytes]
"""A function like `crypto.sign.recover`: (digest, signature) -> the signer's address, or the zero address."""


class Signer(Protocol):
    """A replica's key, such as `crypto.sign.SigningKey`."""

    @property
    def address(self) -> Address: ...

    def sign(self, digest: bytes) -> bytes:
        """Return a 65-byte signature. Signing must be deterministic."""
        ...


class Params(msgspec.Struct, frozen=True, kw_only=True):
    """The protocol parameters, which ledger.md explains. Times are in ms, sizes in bytes."""

    window: int = 4
    """W: the maximum number of uncommitted blocks that a primary may have in flight."""
    checkpoint_interval: int = 128
    """K: the number of blocks between two checkpoints."""
    timeout_ms: int = 1_000
    """T: how long pending work may wait for a commit before the replica suspects the primary."""
    timeout_cap_ms: int = 16_000
    """The upper limit of T, which doubles with each view that ends without a commit."""
    inclusion_factor: int = 8
    """The primary is suspected if it leaves a transaction out of its blocks for this many times T."""
    batch_delay_ms: int = 5
    """How long the primary waits for more transactions after the first one of a block."""
    block_gap_ms: int = 25
    """The minimum time between two blocks that are not full, except under light load."""
    seal_delay_ms: int = 50
    """How long the primary waits before it proposes an empty block, only to certify earlier blocks' results."""
    clock_tolerance_ms: int = 2_000
    """How far the time in a proposed header may be ahead of a replica's clock."""
    status_interval_ms: int = 500
    resend_view_change_ms: int = 1_000
    fetch_timeout_ms: int = 500
    """How long to wait for a peer's response before asking the next peer. Values below 100 count as 100."""
    # The limits of one block and of one transaction.
    block_txs: int = 500
    block_octets: int = 512 * 1024
    tx_octets: int = 16 * 1024
    validity_window: int = 5_000
    """V_max: how many blocks ahead a transaction's `valid_until` may be."""
    # The limits of the pool of transactions that wait to be ordered.
    pool_txs: int = 10_000
    pool_octets: int = 32 * 2**20
    pool_per_sender: int = 256
    lane_gap: int = 64
    """How far a pooled transaction's sequence number may be above the next one of its lane."""
    lanes_per_sender: int = 16
    """How many lanes (numbered sequences of transactions) a sender may open. Validators have no limit."""
    sync_octets: int = 2**20
    """The size limit of one response with blocks or snapshot buckets."""
    retained_octets: int = 32 * 2**20
    """The memory budget for committed blocks. Blocks below the stable checkpoint stay for lagging peers if they fit."""

    def capped(self, wait_ms: int) -> int:
        """Return a wait of the primary, but at most T/4, so that its block commits before backups suspect it."""
        return min(wait_ms, self.timeout_ms // 4)

    @property
    def buffer(self) -> int:
        """W_buf: a replica keeps messages for up to this many heights above its last committed block."""
        return 3 * self.window


def params_of(consensus: ConsensusParams) -> Params:
    """Convert the consensus parameters of the genesis document to `Params`."""
    return Params(
        window=consensus.window,
        block_txs=consensus.block_txs,
        block_octets=consensus.block_octets,
        block_gap_ms=consensus.block_gap_ms,
        batch_delay_ms=consensus.first_tx_delay_ms,
        seal_delay_ms=consensus.seal_delay_ms,
        timeout_ms=consensus.timeout_ms,
        timeout_cap_ms=consensus.timeout_cap_ms,
        checkpoint_interval=consensus.checkpoint_every,
        validity_window=consensus.valid_blocks,
        clock_tolerance_ms=consensus.clock_skew_ms,
    )


class LedgerConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The configuration of one replica. Raises ValueError for an invalid validator set, index or window."""

    validators: tuple[bytes, ...]
    """The validators' addresses, by index."""
    index: int
    """This replica's index in `validators`; -1 if it is not a validator and only follows the ledger."""
    domain: Domain
    genesis: Header
    """The header of height 0, from `genesis_header`."""
    epoch: int = 0
    """The number of the period in which `validators` are in charge."""
    params: Params = Params()
    version: int = 1
    """The initial version of the rules, from the genesis document."""
    voting: bool = True
    """If False, the replica only follows the ledger and signs nothing. A replica that lost its log must not vote."""

    def __post_init__(self) -> None:
        if not 1 <= len(self.validators) <= 64:
            raise ValueError(f"{len(self.validators)} validators; 1 to 64 are allowed")
        if len(set(self.validators)) != len(self.validators):
            raise ValueError("two validators have the same address")
        if not -1 <= self.index < len(self.validators):
            raise ValueError(f"index {self.index} is not one of {len(self.validators)} validators")
        if not 1 <= self.params.window <= 16:
            raise ValueError(f"window {self.params.window}; 1 to 16 is allowed")

    @property
    def n(self) -> int:
        """The number of validators."""
        return len(self.validators)

    @property
    def f(self) -> int:
        """The number of faulty validators that the consortium tolerates."""
        return max_faulty(self.n)

    @property
    def q(self) -> int:
        """The size of a quorum."""
        return quorum(self.n)

    def primary(self, view: int) -> int:
        """Return the index of the validator that proposes in this view."""
        return (view + self.epoch) % self.n


def genesis_header(genesis_id: bytes, time_ms: int) -> Header:
    """Return the header of height 0. Its parent is the genesis id, so every block depends on the genesis document."""
    zero = bytes(32)
    return Header(
        epoch=0,
        height=0,
        parent=genesis_id,
        tx_root=EMPTY_ROOT,
        tx_count=0,
        exec_height=0,
        state_root=zero,
        receipt_root=EMPTY_ROOT,
        receipt_count=0,
        next_epoch=zero,
        time_ms=time_ms,
        proposer=ZERO_ADDRESS,
    )
