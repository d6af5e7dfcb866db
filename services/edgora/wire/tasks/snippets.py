"""Snippets: runs of public bytes that many inputs contain, which a client leaves out if the server has them.

The server puts them back on arrival. Digests, signatures, prices and audits only ever see the whole input.
"""

from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import Annotated, Final

import msgspec

from edgora.wire.encoding.codec import U32, WireStruct
from edgora.wire.errors import WireError

HEADER: Final = "Edgora-Snippets"
"""The header of an upload that lists its snippets."""
ID_BYTES: Final = 16
MAX_SNIPPETS: Final = 32
MAX_SNIPPET_BYTES: Final = 16 * 1024
SnippetId = Annotated[bytes, msgspec.Meta(min_length=ID_BYTES, max_length=ID_BYTES)]


class Snippet(WireStruct, frozen=True):
    """The place of a snippet in a whole input. One that is not left out is for the server to keep."""

    start: U32
    size: Annotated[int, msgspec.Meta(ge=1, le=MAX_SNIPPET_BYTES)]
    id: SnippetId
    is_left_out: bool = False

    @property
    def end(self) -> int:
        return self.start + self.size


Snippets = Annotated[tuple[Snippet, ...], msgspec.Meta(max_length=MAX_SNIPPETS)]
"""Those of one input, in the order of their places."""


def snippet_id(content: bytes) -> bytes:
    return sha256(content).digest()[:ID_BYTES]


def leave_out(whole: bytes, snippets: Sequence[Snippet]) -> bytes:
    """Return `whole` without the snippets that are marked as left out."""
    parts, position = [], 0
    for snippet in snippets:
        if snippet.is_left_out:
            parts.append(whole[position : snippet.start])
            position = snippet.end
    return b"".join((*parts, whole[position:]))


def put_back(short: bytes, snippets: Sequence[Snippet], content_of: Callable[[Snippet], bytes]) -> bytes:
    """Undo `leave_out`. Raises WireError if a snippet is out of place, or `content_of` does not give its bytes."""
    parts: list[bytes] = []
    position = restored = 0
    for snippet in snippets:
        if snippet.is_left_out:
            gap, content = snippet.start - restored, content_of(snippet)
            if not position <= gap <= len(short):
                raise WireError("a snippet overlaps another, or lies outside the input", field=HEADER)
            if len(content) != snippet.size:
                raise WireError("this server lacks a snippet", field=HEADER, fix="send the whole input")
            parts += short[position:gap], content
            position, restored = gap, restored + snippet.size
    return b"".join((*parts, short[position:]))
