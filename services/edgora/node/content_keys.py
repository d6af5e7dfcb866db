"""Unwraps and caches the content keys of inputs that are sealed to this server.

RSA takes a few milliseconds to unwrap a key. The key is needed when the input is uploaded, when its executor fetches
it, and when the task runs, so recent keys are cached in memory. They are never written to a file or a log.
"""

import asyncio
from collections.abc import Sequence

from edgora.crypto.keys import SealingKey
from edgora.crypto.seal import ContentKey, content_key, wrapped_for
from edgora.node.bounded_map import Latest
from edgora.node.records import InputRecord

__all__ = ["ContentKeys"]

CACHED_KEYS = 4_096
"""The number of unwrapped keys in the cache."""


class ContentKeys:
    """This server's RSA keys, and a cache of the content keys that they unwrapped."""

    def __init__(self, own: SealingKey, retired: Sequence[SealingKey] = ()) -> None:
        """`retired` are the sealing keys that `current` replaced."""
        self.own = own
        self.retired: dict[bytes, SealingKey] = {key.public.digest: key for key in retired}
        """The retired keys, by the digest of their public key."""
        self.used = set[bytes]()
        """The digests of the retired keys that were used since the `OldKeys` duty last cleared this set."""
        self._unwrapped = Latest[bytes, bytes | None](CACHED_KEYS)
        """Content keys by their wrapped form. None if unwrapping failed."""

    async def unwrap(self, record: InputRecord) -> ContentKey:
        """Return an input's content key. Raises NotRecipient, or KeyMismatch if the offer commits to another key."""
        retired_digest = next(
            (recipient.key for recipient in record.envelope.recipients if recipient.key in self.retired), None
        )
        if retired_digest is not None:
            self.used.add(retired_digest)
        key = self.own if retired_digest is None else self.retired[retired_digest]
        wrapped = wrapped_for(record.envelope, key.public)
        if wrapped not in self._unwrapped:
            self._unwrapped[wrapped] = await asyncio.to_thread(key.unwrap, wrapped)
        return content_key(record.envelope, self._unwrapped[wrapped], record.offer.key_commit)
