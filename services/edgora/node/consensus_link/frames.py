"""What travels between the halves of a node.

A frame is a u32 length (big endian) and a tagged MessagePack array.
"""

import asyncio

import msgspec

from edgora.wire.codec import B32, U16, U32, U64
from edgora.wire.errors import WireError
from edgora.wire.ledger import SignedTx

__all__ = [
    "FROM_API",
    "Answer",
    "AskStatus",
    "Asked",
    "Call",
    "Message",
    "Question",
    "Serve",
    "Stored",
    "Submit",
    "read_frame",
    "write_frame",
]

_MAX_FRAME = 8 * 2**20


class Submit(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """Transactions with their hashes. Answered with an Admission for each."""

    txs: tuple[tuple[SignedTx, B32], ...]


class AskStatus(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Answered with a ConsensusStatus."""


class Call(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Ask a server's API half. From the consensus half: that server asks ours. Answered with octets."""

    server: U16
    request: bytes
    timeout_ms: U32


Question = Submit | AskStatus | Call


class Asked(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """A question and its number."""

    id: U32
    question: Question


class Answer(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """refusal: why there is no answer, in one sentence."""

    id: U32
    answer: msgspec.Raw
    refusal: str | None


class Serve(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """From now on this connection answers what other nodes ask."""


class Stored(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """All blocks up to this height can be read from the store."""

    height: U64


Message = Asked | Answer | Serve | Stored

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)

FROM_API = _decoder  # released name


async def read_frame(reader: asyncio.StreamReader) -> Message:
    """The next frame. Raises EOFError or OSError at the end, WireError for anything but a frame of this version."""
    length = int.from_bytes(await reader.readexactly(4), "big")
    if length > _MAX_FRAME:
        raise WireError(f"a frame of {length} octets between the halves of a node; at most {_MAX_FRAME} are read")
    try:
        return _decoder.decode(await reader.readexactly(length))
    except (msgspec.DecodeError, msgspec.ValidationError) as error:
        raise WireError(f"the other half of this node is of another version: {error}") from None


def write_frame(writer: asyncio.StreamWriter, message: Message) -> None:
    data = _encoder.encode(message)
    writer.write(len(data).to_bytes(4, "big") + data)
