"""Finds the client's own code in an input, and leaves out what the server already has (`wire.tasks.snippets`)."""

from collections.abc import Callable, Container, Mapping
from io import BytesIO

from msgspec import structs

from edgora.client.network.steps import Entropy, Flow
from edgora.crypto.seal import ContentKey, Envelope
from edgora.crypto.snippets import seal_snippets
from edgora.wire import rest
from edgora.wire.errors import EdgoraError
from edgora.wire.tasks.snippets import HEADER, MAX_SNIPPET_BYTES, MAX_SNIPPETS, Snippet, Snippets, leave_out, snippet_id

_MAX_SEARCHED_BYTES = 512 * 1024
"""A larger input would shrink by a few percent, and be sent twice if the server has lost its snippets."""
_PREFIX_BYTES = 32
_registered: dict[bytes, bytes] = {}
"""Contents by their ids."""


def register_snippet(content: bytes) -> bytes:
    """Let servers keep these bytes, and return them. They must be public: all users share a server's snippets."""
    if 0 < len(content) <= MAX_SNIPPET_BYTES:
        _registered[snippet_id(content)] = content
    return content


def find_snippets(plaintext: bytes, held: Container[bytes] = ()) -> Snippets:
    """Return the registered snippets in an input. Those whose ids the server has `held` are marked as left out."""
    if len(plaintext) > _MAX_SEARCHED_BYTES:
        return ()
    places = []
    for id_, content in _registered.copy().items():  # another thread may register one
        start = plaintext.find(content[:_PREFIX_BYTES])  # `find` takes long to prepare for a long needle
        if start >= 0 and (plaintext.startswith(content, start) or (start := plaintext.find(content, start)) >= 0):
            places.append(Snippet(start, len(content), id_, id_ in held))
    found: list[Snippet] = []
    for snippet in sorted(places, key=lambda each: each.start):
        if not found or found[-1].end <= snippet.start:
            found.append(snippet)
    return tuple(found[:MAX_SNIPPETS])


def upload_without_snippets(
    plaintext: bytes,
    envelope: Envelope,
    key: ContentKey,
    held: set[bytes],
    upload: Callable[[Envelope, Mapping[str, str]], Flow[rest.StoredInput]],
) -> Flow[rest.StoredInput]:
    """Upload a sealed input without the snippets that its server has, or whole if it has lost them.

    held: The ids of the snippets that this server has confirmed. It is updated.
    upload: Sends an envelope to that server, with these headers.
    """
    if not (snippets := find_snippets(plaintext, held)):
        return (yield from upload(envelope, {}))

    def send(listed: Snippets) -> Flow[rest.StoredInput]:
        header = seal_snippets(listed, key, envelope.iv, BytesIO((yield Entropy(len(envelope.iv)))).read)
        short = structs.replace(envelope, ciphertext=leave_out(envelope.ciphertext, listed))
        return (yield from upload(short, {HEADER: header}))

    try:
        stored = yield from send(snippets)
    except EdgoraError as error:
        if error.field != HEADER or not any(each.is_left_out for each in snippets):
            raise
        held.clear()
        stored = yield from send(find_snippets(plaintext))
    if stored.keeps_snippets:
        held.update(each.id for each in snippets)
    return stored
