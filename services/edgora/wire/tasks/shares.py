"""The input and output of a shared task, in which calls that were made at the same time travel together (protocol.md 2).

It is a pack whose runs have limits and endings of their own. Its output begins with an index, which has a salted digest
of each run. The ledger certifies that index alone, so the proof of one run shows nothing of another.
"""

from collections.abc import Sequence
from hashlib import sha256
from typing import Annotated, Final

import msgspec

from edgora.wire.encoding.codec import B32, U8, U32, U64, WireStruct, decode, encode
from edgora.wire.errors import WireError

MAX_SHARES: Final = 32
"""So many runs can start within the processor time that every task has without fuel (`times.BASE_MS`)."""
SHARE_FUEL: Final = 1
"""The charge for each start. It gives each place at which the task can be stopped another amount of fuel."""
_DIGEST_BYTES: Final = 32
_BLOCK_BYTES: Final = 512
_MAX_PIECES: Final = 8_192
"""So a few bytes cannot stand for more than 4 MiB."""


class ShareInput(WireStruct, frozen=True):
    """The plaintext and the limits that a call would have as a task of its own."""

    pieces: tuple[bytes | U32, ...]
    """The plaintext. A number stands for that block of the task's `common` bytes."""
    fuel: Annotated[int, msgspec.Meta(ge=1)]
    memory_pages: U32
    output_bytes: U32
    salt: B32

    def __repr__(self) -> str:
        return "ShareInput(hidden)"


class SharedInput(WireStruct, frozen=True):
    """No run but the first begins once the task has used `enough_fuel`, or has `enough_bytes` of output."""

    inputs: Annotated[tuple[ShareInput, ...], msgspec.Meta(min_length=1, max_length=MAX_SHARES)]
    enough_fuel: U64
    enough_bytes: U64
    common: bytes
    """Calls of one function have most of their bytes in common, which travel once."""

    @classmethod
    def unpack(cls, plaintext: bytes) -> "SharedInput":
        """Raises WireError, whose message does not reveal the content."""
        shared = decode(plaintext, cls)
        if sum(len(share.pieces) for share in shared.inputs) > _MAX_PIECES:
            raise WireError("a shared input has too many pieces")
        return shared

    def plaintext_of(self, share: ShareInput) -> bytes:
        return b"".join(
            self.common[_BLOCK_BYTES * piece : _BLOCK_BYTES * (piece + 1)] if isinstance(piece, int) else piece
            for piece in share.pieces
        )

    def __repr__(self) -> str:
        return "SharedInput(hidden)"


def pieces_of(plaintext: bytes, common: bytes) -> tuple[bytes | int, ...]:
    """Return the `pieces` of a plaintext. A block of `common` is looked for only near where the one before it was."""
    pieces: list[bytes | int] = []
    done = shift = 0
    for number in range(len(common) // _BLOCK_BYTES):
        start = _BLOCK_BYTES * number
        near = max(done, start + shift - _BLOCK_BYTES), max(0, start + shift + 2 * _BLOCK_BYTES)
        if (found := plaintext.find(common[start : start + _BLOCK_BYTES], *near)) >= 0:
            pieces += (plaintext[done:found], number) if found > done else (number,)
            done, shift = found + _BLOCK_BYTES, found - start
    return *pieces, plaintext[done:]


class ShareOutput(WireStruct, frozen=True):
    """What a call would have filed as a task of its own."""

    code: U8
    fuel: U64
    output: bytes
    salt: B32

    @property
    def digest(self) -> bytes:
        return sha256(self.salt + self.code.to_bytes() + self.fuel.to_bytes(8) + self.output).digest()

    def is_in(self, index: bytes) -> bool:
        return self.digest in (index[start : start + _DIGEST_BYTES] for start in range(1, len(index), _DIGEST_BYTES))

    def __repr__(self) -> str:
        return "ShareOutput(hidden)"


def output_of(shares: Sequence[ShareOutput]) -> bytes:
    return b"".join((len(shares).to_bytes(), *(share.digest for share in shares), encode(tuple(shares))))


def index_of(output: bytes) -> bytes:
    """Return the part of a shared task's output that its result digest covers."""
    return output[: 1 + _DIGEST_BYTES * output[0]] if output else b""


def shares_in(output: bytes) -> Sequence[ShareOutput]:
    """Return the runs that began, which are none if the task was stopped. Raises WireError unless they match the index."""
    if not output:
        return ()
    shares = decode(output[len(index_of(output)) :], tuple[ShareOutput, ...])
    if len(shares) > MAX_SHARES or output_of(shares) != output:
        raise WireError("the results are not those of the index")
    return shares
