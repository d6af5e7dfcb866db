"""Stores bulk data for others and enforces the disk quotas (limits.md).

An account is authenticated by its signature on an upload, or by its task on the ledger. Every other uploader is a
stranger. Each storage area (modules, inputs, results, logs) has a quota, and all strangers share a small part of it.
When a quota is full, the least recently used blobs are evicted, except those that an unfinished task needs. An evicted
module is fetched again from a server that has it.

The ledger shares the disk. When that runs short, the inputs of finished tasks go first. Then the node takes no uploads
and sells nothing, and at last it refuses even the writes of duties that it has. Results stay for their promised time.

A module's key is its digest, to which a grant (`module_access`) adds an account. Any other blob's key is its task's
offer id, to which a further copy of a result adds its cipher digest. An owner is an account's address (bytes) or a
stranger's network address (str).
"""

import asyncio
import errno
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from typing import NamedTuple

from edgora.market.model.records import FINISHED, UNFINISHED
from edgora.node.data.quota import Owner, Quota
from edgora.node.limits.threads import MAX_INLINE_OCTETS, to_thread_if_large
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member
from edgora.ports.blobs import Blobs, StorageArea
from edgora.wire.errors import NoSpace, TooMany
from edgora.wire.market.events import TaskOpened
from edgora.wire.market.transactions import TaskState
from edgora.wire.troubles import Trouble

STRANGER_DIVISOR = 16
"""All strangers together get 1/STRANGER_DIVISOR of each quota."""
NOBODY = b""
"""The placeholder owner of blobs that belong to no task, such as modules that this node fetched."""
STARTUP_OWNER = ""
"""The placeholder stranger who owns the inputs that were on disk at startup and belong to no task."""
EARLY_BYTES, EARLY_MS = 2**17, 300_000
"""The largest result that may come before its task, and the longest that it may then have to wait (`early_results`)."""
DISK_RESERVE = 256 * 2**20
"""Uploads and files leave this much of the disk free, because a node stops if it cannot write the ledger's log."""
LEDGER_RESERVE = DISK_RESERVE // 2
"""What even duties leave free. A checkpoint needs half of it for a new log."""
_TEST_KEY, _TEST_BLOB = bytes(32), bytes(4096)
_MOST_TOGETHER = 64
_WRITE_MS, _BYTES_PER_MS = 50, 5_000
"""What a modest disk needs for a write."""


def task_of(key: bytes) -> bytes:
    """Return the offer id in a blob's key."""
    return key[:32]


def disk_full() -> NoSpace:
    return NoSpace("this server's disk is full", fix="use another node, or try again once its operator has freed space")


def grant_key(module: bytes, account: bytes) -> bytes:
    return module + account


class _Write(NamedTuple):
    area: StorageArea
    key: bytes
    data: bytes
    durable: bool
    done: asyncio.Future[None]


def _is_small(write: _Write) -> bool:
    return len(write.data) <= MAX_INLINE_OCTETS


class Storage:
    """Writes and deletes blobs within the quotas. To read, use `blobs`."""

    def __init__(
        self, member: Member, blobs: Blobs, quota: Mapping[StorageArea, int], free_bytes: Callable[[], int]
    ) -> None:
        """`quota` is the size of each storage area in bytes, and `free_bytes` measures their disk."""
        self._member, self.blobs, self._free_bytes = member, blobs, free_bytes
        self._queued_bytes = 0
        """Of the writes that have not ended."""
        is_needed = dict.fromkeys(StorageArea, self._is_task_unfinished) | {StorageArea.MODULES: self._is_module_in_use}
        is_needed[StorageArea.CALLS] = self._may_be_audited
        self._account_quotas = {
            area: Quota(quota[area] - quota[area] // STRANGER_DIVISOR, is_needed[area]) for area in StorageArea
        }
        self._stranger_quotas = {area: Quota(quota[area] // STRANGER_DIVISOR, is_needed[area]) for area in StorageArea}
        self._evicted: set[tuple[StorageArea, bytes]] = set()
        """Evicted blobs. Their files are deleted before the next write."""
        self._write_lock = asyncio.Lock()
        self._queue = deque[_Write]()
        self._writing: asyncio.Task[None] | None = None
        self._worked_ms = 0
        """How long all writes so far would have taken on a modest disk."""
        self._needed_modules = frozenset[bytes]()
        """The keys of the modules and grants of unfinished tasks, as of `_modules_height`."""
        self._modules_height = -1
        self._expected_ms: dict[bytes, int] = {}
        """The tasks whose result is here already, each with the ledger time after which it cannot come."""
        self._index_stored_blobs()
        member.follower.listen(self._on_block)

    def _index_stored_blobs(self) -> None:
        """Charge the blobs that are already on disk to their owners, oldest first."""
        for area in StorageArea:
            for stored in sorted(self.blobs.all(area), key=lambda stored: stored.stored_ms):
                payer = self._payer(stored.key)
                if payer == NOBODY and area is StorageArea.RESULTS and stored.octets < 2 * EARLY_BYTES:
                    self.expect_task(stored.key, stored.stored_ms + EARLY_MS)  # it may have come early
                if payer != NOBODY or area is not StorageArea.INPUTS:
                    self._account_quotas[area].add_existing(payer, stored.key, stored.octets)
                else:  # an uploaded input may never become a task
                    self._stranger_quotas[area].add_existing(STARTUP_OWNER, stored.key, stored.octets)

    async def put(
        self,
        area: StorageArea,
        key: bytes,
        data: bytes,
        owner: Owner | None = None,
        *,
        durable: bool = True,
        is_upload: bool = False,
    ) -> None:
        """Store a blob. Raises TooMany if it does not fit the quota, and NoSpace if it does not fit the disk.

        If `owner` is None, the blob is charged to the UE of its task, or to NOBODY if there is no such task. A write
        that has started completes even if the caller is cancelled.
        """
        if not self._fits(len(data), DISK_RESERVE):
            await self._delete_unowed()
            if not self._fits(len(data), DISK_RESERVE if is_upload else LEDGER_RESERVE):
                raise disk_full()
        self._charge(area, key, len(data), self._payer(key) if owner is None else owner)
        try:
            await self._write_in_turn(area, key, data, durable=durable)
        except OSError as error:  # a duty lets it through, because it makes the server examine its disk
            if is_upload and error.errno in {errno.ENOSPC, errno.EDQUOT}:
                raise disk_full() from None
            raise

    def _fits(self, octets: int, reserve: int) -> bool:
        return self._free_bytes() - self._queued_bytes - octets >= reserve

    def _unowed(self) -> dict[tuple[StorageArea, bytes], int]:
        """Return the sizes of the inputs that can no longer be audited or disputed. One without a task may yet get one."""
        return {
            (area, key): self._account_quotas[area].size_of(key)
            for area in (StorageArea.INPUTS, StorageArea.CALLS)
            for key in self._account_quotas[area]
            if not self._is_task_unfinished(key) and self._payer(key) != NOBODY
        }

    async def _delete_unowed(self) -> None:
        async with self._write_lock:
            unowed = self._unowed()
            for area, key in unowed:
                self._drop(area, key)
            self._evicted |= unowed.keys()
            for area, key in self._evicted.copy():
                await asyncio.to_thread(self.blobs.delete, area, key)
                self._evicted.discard((area, key))

    def trouble(self) -> Trouble | None:
        """Return why this server must take no new duty, and the cure; None if it may."""
        if self._fits(0, DISK_RESERVE) or self._fits(-sum(self._unowed().values()), DISK_RESERVE):
            return None
        return Trouble(
            f"its disk has less than {DISK_RESERVE // 2**20} MiB free", "free some space on the disk of its data"
        )

    def put_empty(self, area: StorageArea, key: bytes, owner: Owner) -> None:
        """Like `put`, for a caller that cannot wait. What it evicts is deleted with the next `put`."""
        self._charge(area, key, 0, owner)
        self._evicted.discard((area, key))
        self.blobs.put(area, key, b"")

    def _charge(self, area: StorageArea, key: bytes, octets: int, owner: Owner) -> None:
        accounts, strangers = self._account_quotas[area], self._stranger_quotas[area]
        if isinstance(owner, bytes):  # an account, not a stranger
            self._evicted |= {(area, victim) for victim in accounts.add(owner, key, octets)}
            strangers.drop(key)
        elif key not in accounts:  # a blob that an account pays for stays with that account
            self._evicted |= {(area, victim) for victim in strangers.add(owner, key, octets)}

    def reserve(self, area: StorageArea, key: bytes, octets: int) -> None:
        """Set space aside for a task's blob, whose `put` is then not refused. Raises TooMany, and keeps what it had."""
        quota, owner = self._account_quotas[area], self._payer(key)
        earlier = quota.size_of(key)
        quota.drop(key)
        try:
            self._evicted |= {(area, victim) for victim in quota.add(owner, key, octets)}
        except TooMany:
            if earlier:
                quota.add_existing(owner, key, earlier)
            raise

    def expect_task(self, offer_id: bytes, until_ms: int) -> None:
        """Evict nothing of a task that the ledger may yet admit, up to the ledger time `until_ms`."""
        self._expected_ms[offer_id] = until_ms

    def charge_to(self, area: StorageArea, key: bytes, owner: bytes) -> None:
        """Move a blob from one account to another."""
        if octets := self._account_quotas[area].size_of(key):
            self._account_quotas[area].add_existing(owner, key, octets)

    async def time_write(self) -> int:
        """Return the milliseconds of a small write, less a fair time for those before it in line. Raises OSError."""
        loop = asyncio.get_running_loop()
        began_s, worked_ms = loop.time(), self._worked_ms
        await self._write_in_turn(StorageArea.LOGS, _TEST_KEY, _TEST_BLOB, durable=True)
        self.blobs.delete(StorageArea.LOGS, _TEST_KEY)
        return max(0, round(1000 * (loop.time() - began_s)) - (self._worked_ms - worked_ms))

    def _write_in_turn(self, area: StorageArea, key: bytes, data: bytes, *, durable: bool) -> asyncio.Future[None]:
        write = _Write(area, key, data, durable, asyncio.get_running_loop().create_future())
        self._queue.append(write)
        self._queued_bytes += len(data)
        if self._writing is None or self._writing.done():
            self._writing = asyncio.create_task(self._write_queue())
        return write.done

    async def _write_queue(self) -> None:
        """Write the blobs in their order. Small ones that wait together share a transaction and a flush."""
        queue = self._queue
        while queue:
            async with self._write_lock:
                group = [queue.popleft()]
                while queue and len(group) < _MOST_TOGETHER and _is_small(group[0]) and _is_small(queue[0]):
                    group.append(queue.popleft())
                await self._write_group(group)

    async def _write_group(self, group: Sequence[_Write]) -> None:
        names, octets = {(one.area, one.key) for one in group}, sum(len(one.data) for one in group)
        self._evicted -= names
        evicted, failure = self._evicted.copy(), None
        try:
            await to_thread_if_large(len(group[0].data), self._write, evicted, group)
        except Exception as error:
            failure = error
            for area, key in names:
                if not self._is_on_disk(area, key):  # an earlier copy may have been confirmed
                    self._drop(area, key)
        else:
            self._evicted -= evicted
            self._worked_ms += _WRITE_MS + octets // _BYTES_PER_MS
            self._evicted |= {name for name in names if not self._is_charged(*name)}  # evicted before it was written
        self._queued_bytes -= octets
        for done in (one.done for one in group if not one.done.cancelled()):
            if failure is None:
                done.set_result(None)
            else:
                done.set_exception(failure)

    def _write(self, evicted: set[tuple[StorageArea, bytes]], group: Sequence[_Write]) -> None:
        for area, victim in evicted:
            self.blobs.delete(area, victim)
        durable = any(one.durable for one in group)
        with self.blobs.together(durable=durable) if len(group) > 1 else nullcontext():
            for one in group:
                self.blobs.put(one.area, one.key, one.data, durable=durable)

    def _is_on_disk(self, area: StorageArea, key: bytes) -> bool:
        with suppress(Exception):  # the write's own failure is reported
            return self.blobs.has(area, key)
        return False

    def _is_charged(self, area: StorageArea, key: bytes) -> bool:
        return key in self._account_quotas[area] or key in self._stranger_quotas[area]

    def _drop(self, area: StorageArea, key: bytes) -> None:
        self._account_quotas[area].drop(key)
        self._stranger_quotas[area].drop(key)

    async def delete(self, area: StorageArea, key: bytes) -> None:
        self._drop(area, key)
        await asyncio.to_thread(self.blobs.delete, area, key)

    def has(self, area: StorageArea, key: bytes) -> bool:
        return self.size_of(area, key) is not None

    def size_of(self, area: StorageArea, key: bytes) -> int | None:
        """The quotas know all keys, so the disk is not asked for a blob that is missing."""
        is_kept = self._is_charged(area, key) and (area, key) not in self._evicted
        return self.blobs.size_of(area, key) if is_kept else None

    def is_taken(self, area: StorageArea, key: bytes) -> bool:
        """Whether an account's blob has this key, even if it still waits to be written."""
        return key in self._account_quotas[area] or key in self._expected_ms

    def touch(self, area: StorageArea, key: bytes) -> None:
        """Mark a blob as recently used, so that it is evicted later than others."""
        self._account_quotas[area].touch(key)
        self._stranger_quotas[area].touch(key)

    def claim(self, area: StorageArea, key: bytes, owner: bytes) -> None:
        """Move a stranger's upload to the account `owner`, if it fits the quota for accounts."""
        octets = self._stranger_quotas[area].size_of(key)
        if octets:
            try:
                evicted = self._account_quotas[area].add(owner, key, octets)
            except TooMany:
                return
            self._evicted |= {(area, victim) for victim in evicted}
            self._stranger_quotas[area].drop(key)

    def _on_block(self, applied: AppliedBlock) -> None:
        if self._expected_ms:
            now_ms = applied.stored.block.header.time_ms
            self._expected_ms = {key: until_ms for key, until_ms in self._expected_ms.items() if until_ms >= now_ms}
        for item in applied.events:
            if isinstance(item.event, TaskOpened):
                offer = item.event.offer
                self._expected_ms.pop(item.event.offer_id, None)
                self.claim(StorageArea.INPUTS, item.event.offer_id, offer.ue)
                self.claim(StorageArea.MODULES, offer.module_digest, offer.ue)
                self.claim(StorageArea.MODULES, grant_key(offer.module_digest, offer.ue), offer.ue)

    def _payer(self, key: bytes) -> bytes:
        """Return the UE of the task whose offer id is `key`, or NOBODY if there is no such task."""
        record = self._member.follower.archive.tasks.peek(task_of(key))
        return NOBODY if record is None else record.offer.ue

    def _is_task_unfinished(self, key: bytes) -> bool:
        task = self._member.market.task(task_of(key))
        return key in self._expected_ms if task is None else task.state not in FINISHED

    def _may_be_audited(self, key: bytes) -> bool:
        task = self._member.market.task(key)
        return task is not None and task.state in {TaskState.ASSIGNED, TaskState.DONE}

    def _is_module_in_use(self, key: bytes) -> bool:
        height = self._member.follower.height
        if self._modules_height != height:
            uses = {(task.offer.module_digest, task.offer.ue) for task in self._member.market.tasks(*UNFINISHED)}
            self._needed_modules = frozenset(key for use in uses for key in (use[0], grant_key(*use)))
            self._modules_height = height
        return key in self._needed_modules
