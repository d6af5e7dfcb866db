"""A node's cache of snippets, and how it completes inputs from it (`wire.tasks.snippets`)."""

from collections.abc import Iterable

from cachetools import LRUCache
from msgspec import structs

from edgora.crypto.seal import ContentKey, Envelope
from edgora.crypto.snippets import apply_keystream
from edgora.wire.tasks.snippets import Snippets, put_back, snippet_id

_CAPACITY = 512
"""At most 8 MiB. One release of the client has about twenty snippets."""


class SnippetCache:
    """The most recently used snippets of all users, in memory. A client sends again what is lost."""

    def __init__(self) -> None:
        self._contents = LRUCache[bytes, bytes](_CAPACITY)

    def keep(self, content: bytes) -> None:
        self._contents[snippet_id(content)] = content

    def find(self, ids: Iterable[bytes]) -> dict[bytes, bytes]:
        """Return the contents of those snippets that are here, by their ids."""
        return {each: self._contents[each] for each in ids if each in self._contents}

    def complete(self, short: Envelope, key: ContentKey, snippets: Snippets) -> Envelope:
        """Return the envelope as its client sealed it, and keep the snippets that it brings. Raises WireError."""
        found = self.find(each.id for each in snippets)
        ciphertext = put_back(
            short.ciphertext, snippets, lambda each: apply_keystream(key, short.iv, each.start, found.get(each.id, b""))
        )
        for each in snippets:
            if each.id not in found:
                self.keep(apply_keystream(key, short.iv, each.start, ciphertext[each.start : each.end]))
        return structs.replace(short, ciphertext=ciphertext)
