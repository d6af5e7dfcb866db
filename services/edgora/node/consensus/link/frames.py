"""The messages between the consensus process and the API process of a node, and their framing.

The consensus process orders and stores blocks; the API process follows them and serves clients.

A frame is a big-endian u32 length followed by a tagged MessagePack array.
"""

import asyncio

import msgspec

from edgora.foundation.decoding import prepared
from edgora.ports.store import PastBlock
from edgora.wire.encoding.codec import B32, U16, U32, U64
from edgora.wire.errors import WireError
from edgora.wire.ledger.blocks import SignedTx
from edgora.wire.ledger.restarts import Ticket

_MAX_FRAME_OCTETS = 8 * 2**20


class Submit(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """Submits transactions, each with its hash. The answer has one Admission per transaction."""

    txs: tuple[tuple[SignedTx, B32], ...]


class AskStatus(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Requests the status of consensus. The answer is a ConsensusStatus."""


class Call(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """A request between the API processes of two nodes. The answer is a byte string.

    When the API process sends a Call, `server` is the destination. When the consensus process sends one, `server` is the
    caller.
    """

    server: U16
    request: bytes
    timeout_ms: U32


class AskPhases(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """Requests the replica's PhaseMarks of these heights."""

    first: U64
    last: U64


class StoreHistory(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """Hands over blocks that the replica has skipped. The answer is empty."""

    blocks: tuple[PastBlock, ...]


class TakeTicket(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """The operator's consent to a restart. The answer is the reason for a refusal, or empty."""

    ticket: Ticket


class AskHandover(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """Requests the Handover that ended this epoch. The answer lists it, or nothing."""

    epoch: U64


Question = Submit | AskStatus | Call | AskPhases | StoreHistory | TakeTicket | AskHandover


class Asked(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """A request, with an id that its `Answer` repeats."""

    id: U32
    question: Question


class Answer(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """The answer to the request `id`. If the request failed, `refusal` gives the reason in one sentence."""

    id: U32
    answer: msgspec.Raw
    refusal: str | None


class Serve(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Tells the consensus process to forward the requests of other nodes to this connection from now on."""


class Stored(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """Tells the API process that the consensus process has stored all blocks up to this height."""

    height: U64


Message = Asked | Answer | Serve | Stored

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(prepared(Message))


async def read_frame(reader: asyncio.StreamReader) -> Message:
    """Read the next message.

    Raises EOFError or OSError when the connection ends, and WireError if the frame is too large or cannot be decoded.
    """
    length = int.from_bytes(await reader.readexactly(4), "big")
    if length > _MAX_FRAME_OCTETS:
        raise WireError(
            f"a frame of {length} bytes between the processes of a node; at most {_MAX_FRAME_OCTETS} are read"
        )
    try:
        return _decoder.decode(await reader.readexactly(length))
    except (msgspec.DecodeError, msgspec.ValidationError) as error:
        raise WireError(f"the other half of this node is of another version: {error}") from None


def write_frame(writer: asyncio.StreamWriter, message: Message) -> None:
    data = _encoder.encode(message)
    writer.write(len(data).to_bytes(4, "big") + data)
