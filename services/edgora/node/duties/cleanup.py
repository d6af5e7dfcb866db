"""Deletes inputs, results and logs once the retention time `keep_ms` has passed since their task ended.

Some uploaded inputs never get a task. Such an input is treated as if its task had ended one hour after the upload,
because an offer's deadline is at most one hour away. Files have times of their own (`data.files`).
"""

import asyncio
import logging

from edgora.market.model.records import FINISHED
from edgora.node.data.files import Files
from edgora.node.data.storage import Storage, task_of
from edgora.node.view.member import Member
from edgora.ports.blobs import StorageArea, Stored
from edgora.wire.market.transactions import MAX_DEADLINE_MS

_log = logging.getLogger("edgora.duty.cleanup")


class Cleanup:
    """Deletes stored files whose retention time has passed."""

    name = "cleanup"

    def __init__(self, member: Member, storage: Storage, files: Files | None = None) -> None:
        self._member, self._storage, self._files = member, storage, files
        self.says = "nothing deleted yet"  # this duty's line in /v1/status

    async def run(self) -> None:
        """Sweep ten times per `keep_ms`, until cancelled."""
        while True:
            await asyncio.sleep(self._member.genesis.market.keep_ms / 10_000)  # a tenth, in seconds
            await self.sweep()

    async def sweep(self) -> int:
        """Delete the expired files, and return their number."""
        keep_ms = self._member.genesis.market.keep_ms
        # A result's file was last seen to be needed up to one sweep before its task ended.
        deleted = 0 if self._files is None else self._files.sweep(keep_ms + keep_ms // 10)
        for area in (StorageArea.INPUTS, StorageArea.RESULTS, StorageArea.LOGS, StorageArea.CALLS):
            for stored in await asyncio.to_thread(self._list_blobs, area):
                if self._is_expired(stored):
                    await self._storage.delete(area, stored.key)
                    deleted += 1
        if deleted:
            self.says = f"{deleted} inputs, results and files deleted at the last look"
            _log.info("bulk deleted", extra={"count": deleted})
        return deleted

    def _list_blobs(self, area: StorageArea) -> list[Stored]:
        return list(self._storage.blobs.all(area))

    def _is_expired(self, stored: Stored) -> bool:
        member = self._member
        now = member.ledger_ms()
        task = member.market.task(task_of(stored.key))
        archived = member.follower.archive.tasks.peek(task_of(stored.key))
        keep_ms = member.genesis.market.keep_ms
        if task is not None and task.state not in FINISHED:
            return False
        if archived is not None and archived.ended_ms is not None:
            return archived.ended_ms + keep_ms < now
        if archived is not None and task is not None:  # finished, but the archive has no time for its end
            return False
        return stored.stored_ms + MAX_DEADLINE_MS + keep_ms < now  # no known end: count from the upload
