"""The resources of uploads: /v1/files and /v1/link."""

from dataclasses import dataclass

from edgora.wire.rest.shapes import Hex32


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredFile:
    """What a node has of a file."""

    id: Hex32
    size: int
    """The bytes of plaintext."""
    chunks: int
    missing: list[int]
    """The chunks that this node lacks, in ascending order. If there are none, the whole file is on its disk."""
    run_chunks: int = 1
    """How many consecutive chunks this node takes in one request."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkProbe:
    """A node's answer to a client that checks its link."""

    received: int | None
    """How many bytes of the named upload have arrived. Null if no such request is under way."""
