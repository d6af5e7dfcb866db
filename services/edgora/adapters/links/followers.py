"""How a follower gets links to a validator, and what it may send over them (ledger.md 17).

A follower is a registered server that has never been a validator. TLS accepts only keys that it knows in advance, and
the ledger has just the hash of a follower's key document. So a follower first connects without a certificate, and
shows that document. It is public: whoever shows it gains nothing without the keys that it names.
"""

from collections.abc import Callable, Sequence
from typing import Annotated

import msgspec

from edgora.adapters.links.frames import Kind, LinkLimits, Pacer, frame
from edgora.adapters.links.handshake import HandshakeError, Stream, read_first_frame
from edgora.ports.transport import Registration
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import B32, U16, decode, encode
from edgora.wire.ledger.members import Member
from edgora.wire.ledger.pbft import TrafficClass

_MAX_DOCUMENTS = 8
_MAX_INTRODUCTION_BYTES = 16 * 1024


class _Introduction(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    genesis_id: B32
    server: U16
    documents: Annotated[tuple[ServerMetadata, ...], msgspec.Meta(max_length=_MAX_DOCUMENTS)]
    """Without links, the follower cannot know which of its documents the ledger certifies by now."""


async def introduce(stream: Stream, genesis_id: bytes, server: int, documents: Sequence[ServerMetadata]) -> None:
    """Ask a validator to trust this follower's link key. Raises HandshakeError with the reason if it refuses."""
    stream.write(frame(Kind.HELLO, encode(_Introduction(genesis_id, server, tuple(documents[:_MAX_DOCUMENTS])))))
    await read_first_frame(stream)


async def read_introduction(
    stream: Stream, genesis_id: bytes, registration_of: Callable[[int], Registration | None]
) -> Member:
    """Return the follower that introduces itself. Raises HandshakeError unless the ledger certifies its keys."""
    shown = decode(await read_first_frame(stream, _MAX_INTRODUCTION_BYTES), _Introduction)
    if shown.genesis_id != genesis_id:
        raise HandshakeError(f"this is the consortium {genesis_id.hex()}, and not {shown.genesis_id.hex()}")
    registration = registration_of(shown.server)
    if registration is None:
        raise HandshakeError(f"the ledger has no stake of server {shown.server}; a new one counts once it is final")
    for document in shown.documents:
        if document.hash == registration.meta_hash:
            return Member(registration.signer, shown.server, document.link_key)
    raise HandshakeError(f"server {shown.server} is registered with other keys or URLs; run `edgora server meta`")


class Allowance:
    """The rates at which a validator reads from and writes to one follower, or all of them together."""

    def __init__(self, limits: LinkLimits, now: Callable[[], float], shares: int = 1) -> None:
        self._frames = Pacer(shares * limits.follower_frames, now)
        self._messages = Pacer(shares * limits.follower_messages, now)
        self._calls = Pacer(shares * limits.sync, now)
        self._written = Pacer(shares * limits.sync, now)

    def read(self, kind: int, length: int) -> float:
        """Charge a frame. Return how many seconds to wait before reading it."""
        volume = self._messages if kind in tuple(TrafficClass) else self._calls
        return max(self._frames.take(1), volume.take(length))

    def write(self, length: int) -> float:
        """Charge a write. Return how many seconds to wait before it."""
        return self._written.take(length)
