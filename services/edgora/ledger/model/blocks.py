"""The blocks that a replica holds, and their certificates."""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from edgora.wire.ledger.blocks import Block, Certificate, Header, Vote


@dataclass(slots=True, eq=False)
class KnownBlock:
    """A block that we hold in full, with its transactions."""

    block: Block
    hash: bytes
    hashes: tuple[bytes, ...]
    """The hashes of the block's transactions, in order."""
    octets: int
    """The size of the encoded block."""
    logged: bool = False
    """Whether the block is in the write-ahead log."""
    accepted_view: int = -1
    """The latest view in which we accepted the block; -1 if none. Blocks with the lowest value are evicted first."""

    @property
    def header(self) -> Header:
        return self.block.header


@dataclass(slots=True)
class ChainState:
    """Blocks and their certificates. The head is the highest block that is committed and executed here."""

    head: Header
    head_hash: bytes
    known: dict[bytes, KnownBlock] = field(default_factory=dict)
    at_height: dict[int, list[bytes]] = field(default_factory=dict)
    """Hashes of the known blocks above the head, by height."""
    headers: dict[bytes, Header] = field(default_factory=dict)
    """The headers of blocks above the head whose transactions we lack, by block hash."""
    committed: dict[int, bytes] = field(default_factory=dict)
    """The hashes of the committed blocks that are still in memory, by height."""
    certificates: dict[int, Certificate] = field(default_factory=dict)
    """The commit certificates that we hold for blocks in `committed`, by height."""
    heard: dict[bytes, Certificate] = field(default_factory=dict)
    """Commit certificates of blocks above the head, by block hash."""
    best: Certificate | None = None
    """The highest commit certificate. We may not have its block yet."""
    proof: Certificate | None = None
    """The certificate that committed the head: its own, or that of a block above it."""
    tip: Certificate | None = None
    """The prepare or commit certificate with the highest (view, height)."""
    results_height: int = 0
    """The height of the last executed block with results, such as receipts. Only a later header can certify them."""
    results_since: int = 0
    """Since when results have been waiting for such a header, in ms on our clock."""
    wake_at: int | None = None
    """The ledger time at which the application next changes without any transaction."""
    committed_ms: int = 0
    """When the head was committed here."""
    unfilled_block_ms: int = -1
    """When we accepted the latest committed block with space left. A transaction ready by then was left out."""
    commit_latency_ms: int = 0
    """The commit latency of the last block that we accepted: the time from acceptance to commit."""
    retained_octets: int = 0
    """Size of the committed blocks in memory."""
    recent_latencies_ms: deque[int] = field(default_factory=lambda: deque(maxlen=256))
    """The commit latencies of the latest blocks that we committed as the primary."""
    is_seal_urgent: bool | None = None
    """Whether somebody is likely to wait for a waiting result; None after a snapshot. `results_since` is then its time."""

    def keep(self, known: KnownBlock) -> None:
        """Add a block that is not known yet."""
        self.known[known.hash] = known
        self.at_height.setdefault(known.header.height, []).append(known.hash)
        self.headers.pop(known.hash, None)

    def keep_headers(self, headers: Iterable[Header]) -> None:
        """Add headers, except those of known blocks and of heights that are committed."""
        for header in headers:
            if header.height > self.head.height and (block_hash := header.hash) not in self.known:
                self.headers[block_hash] = header

    def header(self, block_hash: bytes) -> Header | None:
        """Return the header with this hash from `head`, `known` or `headers`; None if we do not have it."""
        if block_hash == self.head_hash:
            return self.head
        known = self.known.get(block_hash)
        return known.header if known is not None else self.headers.get(block_hash)

    def raise_tip(self, certificate: Certificate) -> bool:
        """Make this certificate the tip if it is higher than the present one. Return True if it was."""
        higher = self.tip is None or certificate.vote.rank > self.tip.vote.rank
        if higher:
            self.tip = certificate
        return higher

    def drop_certificates(self, is_dropped: Callable[[Vote], bool]) -> None:
        """Forget the certificates of uncommitted blocks that a restart has dropped."""
        self.heard = {key: certificate for key, certificate in self.heard.items() if not is_dropped(certificate.vote)}
        if self.best is not None and is_dropped(self.best.vote):
            self.best = None
        if self.tip is not None and is_dropped(self.tip.vote):
            self.tip = None

    def end_epoch(self) -> None:
        """End the epoch at the head. Drop all blocks above the head, and all certificates outside `certificates`."""
        for block_hash in [key for hashes in self.at_height.values() for key in hashes]:
            self.known.pop(block_hash, None)
        self.at_height.clear()
        self.headers.clear()
        self.heard.clear()
        self.best = self.proof = self.tip = None

    @property
    def best_height(self) -> int:
        """The height of the highest commit certificate; 0 if there is none."""
        return 0 if self.best is None else self.best.vote.height
