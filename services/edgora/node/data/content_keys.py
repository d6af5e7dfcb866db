"""Unwraps and caches the content keys of inputs that are sealed to this server.

RSA takes a few milliseconds to unwrap a key. The key is needed when the input is uploaded, when its executor fetches
it, and when the task runs, so recent keys are cached in memory. They are never written to a file or a log.
"""

import asyncio
from collections.abc import Sequence

from cachetools import FIFOCache

from edgora.crypto.keys import SealingKey
from edgora.crypto.seal import ContentKey, resolve_content_key, wrapped_key_for
from edgora.node.data.records import InputRecord

CACHED_KEYS = 4_096
"""The number of unwrapped keys in the cache."""
_TASKS_UNDER_WAY = 256


class ContentKeys:
    """This server's RSA keys, and a cache of the content keys that they unwrapped."""

    def __init__(self, current: SealingKey, retired: Sequence[SealingKey] = ()) -> None:
        """`retired` are the sealing keys that `current` replaced."""
        self.current = current
        self.retired: dict[bytes, SealingKey] = {key.public.digest: key for key in retired}
        """The retired keys, by the digest of their public key."""
        self.used_retired = set[bytes]()
        """The digests of the retired keys that were used since the `OldKeyCleanup` duty last cleared this set."""
        self._unwrapped = FIFOCache[bytes, bytes | None](CACHED_KEYS)
        """Content keys by their wrapped form. None if unwrapping failed."""
        self._resolved = FIFOCache[object, ContentKey](_TASKS_UNDER_WAY)

    async def unwrap(self, record: InputRecord) -> ContentKey:
        """Return an input's content key. Raises NotRecipient, or KeyMismatch if the offer commits to another key."""
        retired_digest = next(
            (recipient.key for recipient in record.envelope.recipients if recipient.key in self.retired), None
        )
        if retired_digest is not None:
            self.used_retired.add(retired_digest)
        key = self.current if retired_digest is None else self.retired[retired_digest]
        wrapped = wrapped_key_for(record.envelope, key.public)
        if wrapped not in self._unwrapped:
            self._unwrapped[wrapped] = await asyncio.to_thread(key.unwrap, wrapped)
        name = wrapped, record.envelope.recipients, record.offer.key_commit
        if name not in self._resolved:
            self._resolved[name] = resolve_content_key(record.envelope, self._unwrapped[wrapped], name[-1])
        return self._resolved[name]
