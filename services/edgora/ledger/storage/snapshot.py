"""The file format of a snapshot, the ledger's key-value state at a checkpoint (ledger.md 9 and 12).

magic (8) | MessagePack of [header, state root, installed, pairs by ascending key] | keccak of all before (32)

Sizes are in bytes. `installed` is true if the state came from peers, not from executing the blocks.
"""

import msgspec

from edgora.ledger.effects import SnapshotImage
from edgora.wire.encoding.codec import B32, decode, encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Broken
from edgora.wire.ledger.blocks import Header

_MAGIC = b"EDGORAS1"
_CHECKSUM_OCTETS = 32


class _SnapshotFile(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    header: Header
    state_root: B32
    installed: bool
    pairs: tuple[tuple[bytes, bytes], ...]


def encode_snapshot(image: SnapshotImage) -> bytes:
    """Return the file content for a snapshot."""
    content = _SnapshotFile(image.header, image.state_root, image.installed, tuple(sorted(image.state.items())))
    data = _MAGIC + encode(content)
    return data + keccak(data)


def decode_snapshot(data: bytes) -> SnapshotImage:
    """Decode a snapshot file. Raises Broken if it is damaged; the caller may then try an older snapshot."""
    if not data.startswith(_MAGIC) or keccak(data[:-_CHECKSUM_OCTETS]) != data[-_CHECKSUM_OCTETS:]:
        raise Broken(f"snapshot of {len(data)} bytes is damaged")
    content = decode(data[len(_MAGIC) : -_CHECKSUM_OCTETS], _SnapshotFile)
    return SnapshotImage(content.header, content.state_root, dict(content.pairs), content.installed)
