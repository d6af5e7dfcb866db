"""Deletes retired sealing keys once no input needs them.

A sealing key is the key to which clients encrypt their inputs for this server. They use the old key until the ledger
has certified the new one, and some clients for a little longer. An old key is therefore kept until it has been unused
for an hour (the longest deadline of a task), and until no input stored before its last use is left.
"""

import asyncio
import logging
from pathlib import Path

from edgora.node.data.content_keys import ContentKeys
from edgora.node.host.process import read_sealing_key, retired_key_files
from edgora.node.view.member import Member
from edgora.ports.blobs import Blobs, StorageArea
from edgora.wire.market.transactions import MAX_DEADLINE_MS

_log = logging.getLogger("edgora.duty.old_keys")


class OldKeyCleanup:
    """The `Duty` that deletes the files of retired keys, which are stored next to the current sealing key."""

    name = "old keys"

    def __init__(self, member: Member, keys: ContentKeys, blobs: Blobs, key_file: Path, meta_hash: bytes) -> None:
        """`key_file` holds the current sealing key. `meta_hash` is the hash of the key document that names it."""
        self._member, self._keys, self._blobs, self._key_file, self._meta_hash = (
            member,
            keys,
            blobs,
            key_file,
            meta_hash,
        )
        self._last_used_ms = dict.fromkeys(keys.retired, member.clock.now_ms())
        """When each retired key was last used. The node's start counts as a use, because earlier uses are unknown."""
        self.says = f"{len(keys.retired)} old sealing keys are kept"
        """The duty's line in /v1/status."""

    async def run(self) -> None:
        """Check the retired keys ten times per `keep_ms`, the time for which inputs are kept, until cancelled."""
        while True:
            await asyncio.sleep(self._member.genesis.market.keep_ms / 10_000)  # a tenth, in seconds
            await self.delete_unused()

    async def delete_unused(self) -> None:
        """Delete the keys that no input needs."""
        keys = self._keys
        server = self._member.own_record
        now = self._member.clock.now_ms()
        self._last_used_ms |= dict.fromkeys(keys.used_retired, now)  # `ContentKeys` adds each retired key that it uses
        keys.used_retired.clear()
        if not keys.retired or server is None or server.meta_hash != self._meta_hash:
            return  # nothing to delete, or the ledger has not certified the current key yet
        input_times = await asyncio.to_thread(
            lambda: [stored.stored_ms for stored in self._blobs.all(StorageArea.INPUTS)]
        )
        cutoff_ms = min([now - MAX_DEADLINE_MS, *input_times])
        unused = {digest for digest in keys.retired if self._last_used_ms[digest] < cutoff_ms}
        if not unused:
            return
        for path in retired_key_files(self._key_file):
            digest = read_sealing_key(path, "sealing_key_file").public.digest
            if digest in unused - keys.used_retired:  # a key may have been used during the await above
                try:
                    path.unlink()
                except OSError as error:
                    self.says = f"{path} is not needed any more, and cannot be deleted: {error.strerror}"
                    return
                del keys.retired[digest]
                self.says = f"{len(keys.retired)} old sealing keys are kept"
                _log.info("old sealing key deleted", extra={"path": str(path)})
