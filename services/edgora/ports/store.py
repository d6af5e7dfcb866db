"""The block store. A node's consensus process, which orders blocks, writes it. The API process, which serves them, reads it.

It holds blocks, receipts, certificates, events and snapshots. The only writer is the driver, which runs the replica. It
uses one database transaction per block. There may be any number of readers, including some in other processes.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple, Protocol

import msgspec

from edgora.ledger.effects import SnapshotImage
from edgora.wire.encoding.codec import decoder
from edgora.wire.errors import Broken
from edgora.wire.ledger.application import Writes
from edgora.wire.ledger.blocks import Block, Certificate, Header, Kind, Receipt
from edgora.wire.market.events import AdvertFiled, Event

EVENTS_PER_BLOCK = 65_536
"""The most events in one block, and so the number of event ids that each height reserves."""
HISTORY_BYTES = 2 * 2**30
"""The default disk for a node's past, which holds some 300,000 tasks."""


def history_shares(history_bytes: int) -> tuple[int, int]:
    """Return the bytes for the block store and for the archive. Both then reach about equally far back."""
    return history_bytes * 3 // 4, history_bytes // 4


class Unrepairable(Broken):
    """The log of votes or the block store is damaged. Restarting does not help."""

    def __init__(self, path: Path, cause: object) -> None:
        super().__init__(
            f"{path} is damaged, and cannot be rebuilt: {cause}",
            fix=f"move {path.parent} away and start the node again. It fetches the ledger from the others and sells, "
            "and a validator votes again in a new epoch (docs/operating.md)",
        )


class StoredBlock(NamedTuple):
    block: Block
    certificate: Certificate | None
    """None if only a later block's certificate covers this block."""
    receipts: tuple[Receipt, ...]
    state_root: bytes
    """The state root after this block. The header holds the root after an earlier block, its `exec_height`."""


class PastBlock(NamedTuple):
    """All that a store keeps of a block for good."""

    stored: StoredBlock
    events: tuple[bytes, ...]


class StoredEvent(NamedTuple):
    id: int
    """The event's id: height * EVENTS_PER_BLOCK + its index in the block.

    Ids increase and are the same on every node, so SSE clients use them to resume a stream.
    """
    height: int
    time_ms: int
    data: bytes
    """Canonical msgpack of the application's event (wire.market_events.Event)."""


class Changes(NamedTuple):
    """The events and state writes that executing a block produced."""

    events: Sequence[bytes]
    """The block's events in order, each encoded like `StoredEvent.data`."""
    writes: Writes


class BlockReader(Protocol):
    """Read access to the store.

    A node that catches up from a snapshot has a gap in its blocks, and old blocks are pruned. Readers then resume
    from `newest_snapshot`.
    """

    def height(self) -> int:
        """The height of the last block, or of the newest snapshot if that is higher; 0 if the store is empty."""
        ...

    def block(self, height: int) -> StoredBlock | None: ...

    def headers(self, first: int, last: int) -> Sequence[Header]: ...

    def newest_heights(self, at_most: int, limit: int) -> Sequence[int]:
        """Return the heights of up to `limit` stored blocks, from `at_most` downwards and across gaps."""
        ...

    def certificate_from(self, height: int) -> tuple[int, Certificate] | None:
        """Return the first commit certificate at or above `height`, with its height; None if there is none."""
        ...

    def place_of(self, tx_hash: bytes) -> tuple[int, int] | None:
        """Return the block height and the index in that block of an executed transaction; None if it is unknown."""
        ...

    def height_naming(self, digest: bytes, newest: int) -> int | None:
        """Return the block that has this hash or root, if it is among so many of the newest."""
        ...

    def events(self, after: int, limit: int) -> Sequence[StoredEvent]: ...

    def changes(self, height: int) -> Changes | None:
        """The block's events and writes; None if they are not kept. The reader must then execute the block itself."""
        ...

    def newest_snapshot(self, at_most: int | None = None) -> SnapshotImage | None:
        """The snapshot from which a replica boots, or the newest one up to a height."""
        ...


class BlockStore(BlockReader, Protocol):
    def append(self, stored: StoredBlock, events: Sequence[bytes], writes: Writes | None = None) -> None:
        """Store a block, unless its height is already stored. Without `writes`, readers must execute it."""
        ...

    def sync_to_disk(self) -> None:
        """Sync the stored blocks to disk, so that `save_snapshot` has less to wait for. Any thread may call this."""
        ...

    def save_snapshot(self, image: SnapshotImage) -> None:
        """Store a snapshot and keep only the newest two. On return, it and all earlier blocks are durable."""
        ...

    def close(self) -> None: ...


def only_renews_adverts(stored: StoredBlock, events: Sequence[bytes]) -> bool:
    """Whether a block is idle, so that a store may prune it whatever its size."""
    if any(signed.tx.kind != Kind.ADVERT for signed in stored.block.txs):
        return False
    try:
        return all(isinstance(decoder(Event).decode(event), AdvertFiled) for event in events)
    except msgspec.DecodeError:  # the ledger may run another application than the market
        return False
