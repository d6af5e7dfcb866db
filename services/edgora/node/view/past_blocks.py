"""Reads stored blocks with their events, for this node's archive or for a peer that has skipped them."""

from collections.abc import Iterator

from edgora.node.view.follower import Follower
from edgora.ports.store import EVENTS_PER_BLOCK, BlockReader, PastBlock
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Unavailable
from edgora.wire.tasks import peer

_MAX_HEIGHTS, _ENOUGH_BYTES = 128, 256 * 1024
"""An answer is read on the event loop, and may have to cross a slow link."""
_EVENTS_PER_READ = 16


def past_blocks(store: BlockReader, first: int, last: int) -> Iterator[PastBlock]:
    """Yield those blocks of these heights that are stored."""
    for height in range(first, last + 1):
        if (stored := store.block(height)) is None:
            continue
        events: list[bytes] = []
        while True:
            page = store.events(height * EVENTS_PER_BLOCK + len(events) - 1, _EVENTS_PER_READ)
            events += [item.data for item in page if item.height == height]
            if not page or page[-1].height != height:
                break
        yield PastBlock(stored, tuple(events))


def history_for_peer(follower: Follower, request: peer.GetHistory) -> peer.History:
    """Raises Unavailable unless this node has seen those blocks, so that one which is left out has been pruned."""
    first, last = request.first, min(request.last, request.first + _MAX_HEIGHTS - 1)
    if last > follower.height or any(start <= last and first <= end for start, end in follower.archive.gaps):
        raise Unavailable(f"it lacks some of the blocks {first} to {last}")
    blocks, size = [], 0
    for past in past_blocks(follower.store, first, last):
        blocks.append(encode(past))
        if (size := size + len(blocks[-1])) >= _ENOUGH_BYTES:
            return peer.History(past.stored.block.header.height, tuple(blocks))
    return peer.History(last, tuple(blocks))
