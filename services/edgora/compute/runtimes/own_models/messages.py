"""What a node and a worker say to each other. Each message is MessagePack, followed by one block of bytes."""

from typing import Final, Literal

import msgspec

from edgora.compute.runtimes.children.channel import Channel
from edgora.foundation.decoding import prepared

CACHE_S: Final = 600
"""How long a worker keeps a conversation that is not continued."""
_MAX_HEAD_BYTES: Final = 2**20


class Ready(msgspec.Struct):
    """A worker's first message: what its self-test gave, or else why it cannot serve."""

    mark: bytes = b""
    failure: str = ""
    fix: str | None = None


class Request(msgspec.Struct):
    """The packed input tensors follow."""

    outputs: tuple[str, ...]
    most_bytes: int


class GenerationRequest(msgspec.Struct):
    """The limits of a generating model's call, which follows."""

    fuel: int
    memory_bytes: int
    most_bytes: int
    stop_fuel: int | None
    user: bytes = b""
    """For whom the conversation may be kept."""
    clears_cache: bool = False
    """If set, this is no call and gets no answer: the worker only frees the conversations that it keeps."""


class Answer(msgspec.Struct):
    """After "done", the task's output follows. A generating model first sends each "step" with its part of that."""

    end: Literal["done", "failed", "too long", "no memory", "step", "halted", "above fuel", "above memory"]
    trace: bytes = b""
    size: int = 0
    failure: str = ""
    fuel: int = 0
    reused_tokens: int = 0
    cache_users: tuple[bytes, ...] = ()
    """Whose conversations the worker keeps after this run."""
    cache_bytes: int = 0


def send(channel: Channel, head: msgspec.Struct, block: bytes = b"") -> None:
    channel.send(msgspec.msgpack.encode(head))
    channel.send(block)


def receive[T](channel: Channel, kind: type[T], most_bytes: int | None = None) -> tuple[T, bytes]:
    """Raises OSError or msgspec.DecodeError."""
    return msgspec.msgpack.decode(channel.receive(_MAX_HEAD_BYTES), type=prepared(kind)), channel.receive(most_bytes)
