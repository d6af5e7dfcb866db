"""The HELLO handshake, in which two validators authenticate each other (ledger.md 17).

The stream (TLS or memory) proves that the peer holds a link key, the key for connections between validators. It must be
a validator's, and the HELLO must carry a statement in which that validator's signing key vouches for it.
"""

from typing import NoReturn, Protocol

import msgspec

from edgora.adapters.links.frames import HEADER, Hello, Kind, frame, parse_header
from edgora.crypto.links import LinkKey, SignedStatement, check_statement
from edgora.crypto.sign import SigningKey
from edgora.ports.clock import Clock
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Refused
from edgora.wire.ledger.pbft import TrafficClass

_VERSION = 1
_STATEMENT_VALIDITY_MS = 3_600_000
_MAX_HELLO_OCTETS = 4_096


class HandshakeError(Refused):
    """The peer failed authentication, or refused the connection."""


class Identity(msgspec.Struct, frozen=True):
    """A validator's consortium, server id and keys."""

    genesis: Genesis
    index: int
    """The server id. For a founding member, this is the index in the genesis document."""
    signing_key: SigningKey
    link_key: LinkKey
    epoch: int = 0


class Stream(Protocol):
    """An ordered, authenticated byte stream."""

    @property
    def peer_key(self) -> bytes:
        """The link key that the peer has proved to hold, as SPKI DER; empty if it has shown no certificate."""
        ...

    async def readexactly(self, count: int, /) -> bytes:
        """Read `count` bytes. Raises EOFError or OSError if the stream ends first."""
        ...

    def write(self, data: bytes, /) -> None: ...

    async def drain(self) -> None: ...

    def close(self) -> None: ...


class Handshake:
    """Builds this validator's HELLOs and checks those of its peers. Each start of the node makes a new instance.

    `boot_nonce` is drawn at each start, so that peers can tell apart two nodes that run with the same key.
    """

    def __init__(self, identity: Identity, clock: Clock, boot_nonce: int) -> None:
        self._identity, self._clock, self._boot_nonce = identity, clock, boot_nonce
        self._domain = identity.genesis.ledger_domain()
        self._genesis_id = identity.genesis.id

    def hello_frame(self, traffic: int) -> bytes:
        """Return the HELLO frame for a connection of this traffic class."""
        expires_ms = self._clock.now_ms() + _STATEMENT_VALIDITY_MS
        key = self._identity.signing_key
        epoch = self._identity.epoch
        statement = SignedStatement.make(
            key, self._identity.link_key.spki, epoch=epoch, expires_ms=expires_ms, domain=self._domain
        )
        return frame(Kind.HELLO, encode(Hello(_VERSION, self._genesis_id, epoch, traffic, self._boot_nonce, statement)))

    def rejection_reason(self, validator: bytes, key: bytes, hello: Hello, traffic: TrafficClass) -> str | None:
        """Check a HELLO from the validator with this address and link key. Return why it is invalid, or None."""
        if hello.version != _VERSION:
            return f"speaks link version {hello.version}, we speak {_VERSION}"
        if hello.genesis_id != self._genesis_id:
            return f"belongs to genesis {hello.genesis_id.hex()}, we to {self._genesis_id.hex()}"
        if hello.epoch != self._identity.epoch:
            return f"is in epoch {hello.epoch}, we are in {self._identity.epoch}"
        if hello.traffic != traffic:
            return f"answers for traffic class {hello.traffic} where {traffic} was dialled"
        return check_statement(
            hello.statement,
            validator=validator,
            link_key=key,
            epoch=self._identity.epoch,
            now_ms=self._clock.now_ms(),
            domain=self._domain,
        )


async def read_hello(stream: Stream) -> Hello:
    return decode(await read_first_frame(stream), Hello)


async def read_first_frame(stream: Stream, max_bytes: int = _MAX_HELLO_OCTETS) -> bytes:
    """Read the peer's HELLO. Raises HandshakeError if it is too long, or if the peer refuses the connection."""
    length, kind = parse_header(await stream.readexactly(HEADER.size), traffic=None)  # None: HELLO or REFUSED only
    if length > max_bytes:
        raise HandshakeError("its HELLO is too long")
    content = await stream.readexactly(length)
    if kind == Kind.REFUSED:
        raise HandshakeError(f"it refuses us: {content.decode(errors='replace')[:300]}")
    return content


async def refuse(stream: Stream, why: str) -> NoReturn:
    """Send a REFUSED frame with the reason instead of a HELLO, then raise HandshakeError."""
    stream.write(frame(Kind.REFUSED, why.encode()))
    await stream.drain()
    raise HandshakeError(why)
