"""The plaintext of a sealed input (arguments and data) and of a sealed run log.

A WASI command gets `args`, split at NUL bytes, as its command line, and `data` on standard input. A bare module, one
without WASI, gets both in one buffer and must know where its arguments end.
"""

import msgspec

from edgora.wire.encoding.codec import decode, encode

__all__ = ["RunLog", "TaskInput"]


class TaskInput(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    args: bytes
    data: bytes

    def pack(self) -> bytes:
        return encode(self)

    @classmethod
    def unpack(cls, plaintext: bytes) -> "TaskInput":
        """Decode a task input. Raises WireError, whose message does not reveal the content."""
        return decode(plaintext, cls)

    def __repr__(self) -> str:
        return f"TaskInput({len(self.args)} + {len(self.data)} octets, hidden)"


class RunLog(msgspec.Struct, frozen=True, array_like=True):
    """Diagnostics of a run, for the task's owner. They come from the executor alone, and no quorum certifies them."""

    reason: str = ""
    """Why the run ended, including any limit that it hit."""
    exit_status: int | None = None
    """The exit status, if the module is a WASI command that called exit."""
    stderr: bytes = b""
    """The tail of standard error."""

    def pack(self) -> bytes:
        return encode(self)

    @classmethod
    def unpack(cls, plaintext: bytes) -> "RunLog":
        """Decode a run log. Raises WireError."""
        return decode(plaintext, cls)

    def __repr__(self) -> str:
        return f"RunLog({len(self.stderr)} octets, hidden)"
