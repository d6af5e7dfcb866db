"""Several runs of one module in one task, so that small items of a map do not cost a task each (protocol.md 2).

A pack is a third form of plaintext, beside those of `inputs`. The classic runtime does not take it. Each run starts
from a fresh instance, and all share the task's files and limits.
"""

from typing import Annotated, Final, Literal

import msgspec

from edgora.wire.encoding.codec import B20, B32, U32, U64, WireStruct, decode, encode
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.shares import SharedInput

MAX_RUNS: Final = 10_000
"""With this many, even the smallest runs take far longer than the ledger does for their task."""
START_FUEL: Final = 1_000_000
"""The charge for each run's instance: enough that the millisecond of making one does not count as a slow run."""
_ARRAY_OF_THREE: Final = b"\x93"
"""How MessagePack begins a PackInput."""
_ARRAY_OF_FIVE: Final = b"\x95"


class PackInput(WireStruct, frozen=True):
    """No run but the first begins once the pack has used `enough_fuel`, or has `enough_bytes` of output."""

    inputs: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1, max_length=MAX_RUNS)]
    """Each a packed TaskInput or ProgramInput."""
    enough_fuel: U64
    enough_bytes: U64

    def pack(self) -> bytes:
        return encode(self)

    @classmethod
    def unpack(cls, plaintext: bytes) -> "PackInput":
        """Raises WireError, whose message does not reveal the content."""
        return decode(plaintext, cls)

    def __repr__(self) -> str:
        return f"PackInput({len(self.inputs)} inputs, hidden)"


class PackedRun(WireStruct, frozen=True):
    """A run that came to its own end, which a task by itself would file as OK or TRAP."""

    is_ok: bool
    fuel: U64
    output: bytes
    exit_status: U32 | None
    stderr: bytes


class PackOutput(WireStruct, frozen=True):
    runs: tuple[PackedRun, ...]

    def pack(self) -> bytes:
        return encode(self)

    @classmethod
    def unpack(cls, output: bytes) -> "PackOutput":
        """Raises WireError."""
        return decode(output, cls)

    def __repr__(self) -> str:
        return f"PackOutput({len(self.runs)} runs, hidden)"


class ChannelInput(WireStruct, frozen=True):
    """The plaintext of a pack whose inputs come later (`market.channels`)."""

    signer: B20
    """The address of the key that signs its calls."""
    key: B32
    """Seals its calls and answers."""
    is_resident: bool
    """Whether the first call starts a program that reads the others from its standard input."""
    file_keys: tuple[bytes, ...]

    @staticmethod
    def unpack(plaintext: bytes) -> "ChannelInput":
        """Raises WireError."""
        return decode(plaintext, MeasuredChannelInput if plaintext.startswith(_ARRAY_OF_FIVE) else ChannelInput)

    def __repr__(self) -> str:
        return "ChannelInput(hidden)"


class MeasuredChannelInput(ChannelInput, frozen=True):
    """Asks that a native pack files the time of its calls. Without it, the pack files its limit."""

    form: Literal[1] = 1


def is_pack(plaintext: bytes) -> bool:
    return plaintext.startswith(_ARRAY_OF_THREE)


def file_keys(plaintext: bytes, *, is_channel: bool = False, is_shared: bool = False) -> tuple[bytes, ...]:
    """Return the keys of a task's files: those of its ProgramInput, or of a pack's first. Raises WireError."""
    if is_shared:
        shared = SharedInput.unpack(plaintext)
        return ProgramInput.unpack(shared.plaintext_of(shared.inputs[0])).keys
    if is_channel:
        return ChannelInput.unpack(plaintext).file_keys
    return ProgramInput.unpack(PackInput.unpack(plaintext).inputs[0] if is_pack(plaintext) else plaintext).keys
