"""The files that a node keeps: which chunks it has, who pays for the room, and when a file goes (docs/programs.md).

Rule 1: a chunk is checked against the manifest when it comes, and by a checksum when it goes. One that the disk has
        damaged counts as missing, so that it is uploaded or fetched again.
Rule 2: a file's whole room is reserved with its manifest, so an upload that cannot fit is refused before it begins.
Rule 3: a file stays while an unfinished task names it, while it is in use here, and for a short lease after an upload.
Rule 4: the ledger's tasks come before uploads, which are free. Else a user could take an auditor's room with uploads,
        and have the audit of a task fail, so that nobody is paid for it.
Rule 5: the result of a channel's pack may exceed the quota, because its user has had the answers already. Else a user
        could fill the quota, and get answers that cannot be filed. Meanwhile no further call is answered.
Rule 6: a result is paid for, so a full disk does not shorten its time.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import takewhile
from typing import Protocol

from edgora.crypto.files import checksum
from edgora.node.data.quota import Owner, Quota
from edgora.node.data.storage import DISK_RESERVE, STRANGER_DIVISOR
from edgora.ports.clock import Clock
from edgora.ports.files import ChunkStore
from edgora.wire.errors import Conflict, NoSpace, NotFound, Refused, TooMany
from edgora.wire.market.transactions import MAX_PACK_BYTES
from edgora.wire.tasks.files import CHUNK_BYTES, Manifest, reuse_chunk_memory

_log = logging.getLogger("edgora.files")
KEEP_MS = 7 * 24 * 3_600_000
"""How long a file is kept after its last use: a weekend or a few days off should not cost a second upload."""
LEASE_MS = 120_000
"""How long an upload protects its file. That is the time that a client allows itself to get a task onto the ledger."""
IDLE_MS = 3_600_000
"""A file that was unused for this long gives way to anybody's new file. Younger ones give way by `Quota`'s rules."""
_MIN_CHARGE = 64 * 1024
"""What the smallest file counts as. It bounds the number of files, whose manifests are in memory."""
_OVERDRAFT_BYTES = 16 * MAX_PACK_BYTES
"""By how much the results of packs may exceed the quota: as many as a server has open by default."""
_THREADS = 3
"""Files have threads of their own, so that a small task's work never queues behind a flush."""
_EARLIER_STRANGER = ""
"""Owns the strangers' files that were on disk at the start. Their addresses are not stored."""


class Needs(Protocol):
    """What the ledger's tasks still need."""

    def names_file(self, file_id: bytes) -> bool: ...

    def is_unfinished(self, task: bytes) -> bool: ...

    def is_pack(self, task: bytes) -> bool: ...


@dataclass(slots=True, eq=False)
class KeptFile:
    manifest: Manifest
    owner: Owner
    is_result: bool
    used_ms: int
    missing: set[int]
    checked: bool = True
    """False for a file that was incomplete at the start, until it is hashed. `missing` then has all chunks."""
    complete: bool = False
    """Whether all chunks are there and flushed."""
    uploaded_ms: int = 0
    """When a client last began the upload or brought a missing chunk."""
    leased_until_ms: int = 0
    users: int = 0
    checksums: dict[int, bytes] = field(default_factory=dict)
    """Of the chunks that this process has found right, by index."""
    settling: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def have_bytes(self) -> int:
        """Exact to a chunk."""
        return min(self.manifest.size, (self.manifest.chunks - len(self.missing)) * CHUNK_BYTES)


def _charge(manifest: Manifest) -> int:
    return max(_MIN_CHARGE, manifest.stored_bytes + len(manifest.packed))


class Files:
    def __init__(self, disk: ChunkStore, quota_bytes: int, clock: Clock, needs: Needs) -> None:
        self.disk, self._clock, self._needs = disk, clock, needs
        self._accounts = Quota(quota_bytes - quota_bytes // STRANGER_DIVISOR, self._is_needed)
        self._strangers = Quota(quota_bytes // STRANGER_DIVISOR, self._is_needed)
        self._threads = ThreadPoolExecutor(_THREADS, "edgora files")
        self._kept: dict[bytes, KeptFile] = {}
        """By id, least recently used first."""
        self._results: dict[bytes, bytes] = {}
        """The id of each unfinished task's result, by task."""
        for found in sorted(disk.found(), key=lambda found: found.used_ms):
            manifest, owner = found.manifest, found.account or _EARLIER_STRANGER
            missing = set() if found.complete else set(range(manifest.chunks))
            self._kept[manifest.id] = KeptFile(
                manifest,
                owner,
                bool(found.task),
                found.used_ms,
                missing,
                checked=found.complete,
                complete=found.complete,
            )
            self._quota_of(owner).add_existing(owner, manifest.id, _charge(manifest))
            if found.task:
                self._results[found.task] = manifest.id

    def close(self) -> None:
        self._threads.shutdown(cancel_futures=True)

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._threads, work)

    # ---- finding and adding files

    async def find(self, file_id: bytes) -> KeptFile | None:
        """Return a file, whole or not, or None if it is not here."""
        file = self._kept.get(file_id)
        if file is None:
            return None
        if not self.disk.exists(file.manifest):  # an operator may delete files at any time
            self._delete(file)
            return None
        await self._settle(file)
        return self._kept.get(file_id)

    def has_whole(self, file_id: bytes) -> bool:
        file = self._kept.get(file_id)
        return file is not None and file.complete

    async def get(self, file_id: bytes) -> KeptFile:
        file = await self.find(file_id)
        if file is None:
            raise _not_here(file_id)
        return file

    async def begin(self, manifest: Manifest, owner: bytes, task: bytes = b"") -> KeptFile:
        """Return a file that a task of `owner` needs, and reserve its room if it is new. Raises NoSpace.

        `task` is given if the file is that task's result.
        """
        overdraft = _OVERDRAFT_BYTES if task and self._needs.is_pack(task) else 0
        return await self._begin(manifest, owner, task, partial(self._make_room_for_task, overdraft=overdraft))

    def has_room_for_answers(self) -> bool:
        """Whether the files that tasks need are within the quota (rule 5)."""
        quota = self._accounts
        if quota.used_octets <= quota.limit:
            return True
        self._forget_finished()
        return sum(quota.size_of(i) for i, file in self._kept.items() if self._is_in_use(file)) <= quota.limit

    async def _begin(
        self, manifest: Manifest, owner: Owner, task: bytes, make_room: Callable[[Manifest, Owner], None]
    ) -> KeptFile:
        file = await self.find(manifest.id)
        if file is None:  # nothing is awaited until it is listed, so two callers never both create it
            if manifest.chunks > 1:
                reuse_chunk_memory()
            make_room(manifest, owner)
            file = KeptFile(manifest, owner, bool(task), self._clock.now_ms(), set(range(manifest.chunks)))
            self._kept[manifest.id] = file
            try:
                self.disk.create(manifest, owner if isinstance(owner, bytes) else b"", task)
            except OSError as error:
                self._delete(file)
                raise _disk_error(error) from None
            await self._settle(file)  # an empty file is complete already
        elif isinstance(owner, bytes):
            self.claim(manifest.id, owner)
        if task:  # a task protects one result, so its executor cannot fill the owner's room with others
            self._results[task] = manifest.id
        self._touch(file)
        return file

    async def begin_upload(self, manifest: Manifest, owner: Owner) -> KeptFile:
        file = await self._begin(manifest, owner, b"", self._make_room)
        file.uploaded_ms = self._clock.now_ms()
        if isinstance(owner, bytes) or not isinstance(file.owner, bytes):  # strangers cannot tie up an account's room
            self.lease(file)
        return file

    def lease(self, file: KeptFile) -> None:
        file.leased_until_ms = self._clock.now_ms() + LEASE_MS
        self._touch(file)

    def task_opened(self, file_id: bytes, account: bytes) -> None:
        """From now on the task protects the file, and no longer than it needs it."""
        if (file := self._kept.get(file_id)) is not None:
            file.leased_until_ms = 0
            self.claim(file_id, account)

    def claim(self, file_id: bytes, account: bytes) -> None:
        """Move a stranger's file to `account`, if it fits there."""
        file = self._kept.get(file_id)
        if file is None or isinstance(file.owner, bytes):
            return
        with suppress(TooMany, OSError):
            for victim in self._accounts.add(account, file_id, _charge(file.manifest)):
                self._delete(self._kept[victim])
            self._strangers.drop(file_id)
            file.owner = account
            self.disk.set_account(file.manifest, account)

    @contextmanager
    def using(self, file: KeptFile) -> Iterator[None]:
        file.users += 1
        try:
            yield
        finally:
            file.users -= 1
            self._touch(file)

    # ---- chunks

    async def upload_chunk(self, file_id: bytes, index: int, run: bytes) -> None:
        file = await self.get(file_id)
        _check_index(file.manifest, index)
        chunks = file.manifest.cut(index, run)
        is_new = not file.missing.isdisjoint(chunks)
        await self.add_chunks(file, chunks.items())
        if is_new:
            file.uploaded_ms = self._clock.now_ms()
            self.lease(file)

    async def add_chunks(
        self, file: KeptFile, chunks: Iterable[tuple[int, bytes | memoryview]], *, is_own: bool = False
    ) -> None:
        """Store chunks with their indices, which are iterated in a thread. Raises Refused at a wrong one, and NoSpace.

        `is_own` means that this node has just made the manifest from the same bytes, so they are not hashed again.
        """
        manifest, written = file.manifest, list[int]()

        def write() -> None:
            has_room = self.disk.free_bytes() >= DISK_RESERVE
            for index, chunk in chunks:
                if not (is_own or manifest.matches(index, chunk)):
                    detail = f"these {len(chunk)} bytes are not chunk {index} of file 0x{manifest.id.hex()}"
                    raise Refused(detail, field="body", fix="send the chunk whose SHA-256 the manifest lists there")
                file.checksums[index] = checksum(chunk)
                if index in file.missing:
                    if not has_room:
                        raise NoSpace("this server's disk is full", fix=_DISK_FIX)
                    self.disk.write(manifest, index, chunk)
                    written.append(index)
                    if file.is_result and not is_own and index % _CACHED_CHUNKS == _CACHED_CHUNKS - 1:
                        self.disk.uncache(manifest)

        with self.using(file):
            try:
                await self._in_thread(write)
            except OSError as error:
                raise _disk_error(error) from None
            finally:
                file.missing.difference_update(written)
            await self._settle(file)

    async def read_chunk(self, file_id: bytes, index: int, count: int = 1) -> bytes:
        """Return a run of up to `count` chunks. Raises NotFound without the file, and Conflict without its first chunk."""
        file = await self.get(file_id)
        _check_index(file.manifest, index)
        present = list(takewhile(lambda at: at not in file.missing, range(index, file.manifest.chunks)[:count]))

        def read(at: int) -> bytes:
            with suppress(OSError):
                chunk = self.disk.read(file.manifest, at)
                if (found := checksum(chunk)) == file.checksums.get(at) or file.manifest.matches(at, chunk):
                    file.checksums[at] = found
                    return chunk
            return b""

        chunks = await self._in_thread(lambda: list(takewhile(bool, map(read, present)))) if present else []
        if len(chunks) < len(present):
            self.report_damage(file)
        if not chunks:
            raise Conflict(f"this node lacks chunk {index} of that file", field="index", fix="ask another node")
        return b"".join(chunks)

    def report_damage(self, file: KeptFile) -> None:
        """Have the file hashed before its next use. A disk seldom loses just one chunk."""
        _log.warning("a stored file is damaged", extra={"file": file.manifest.id})
        file.complete = file.checked = False
        with suppress(OSError):
            self.disk.mark_incomplete(file.manifest)

    async def _settle(self, file: KeptFile) -> None:
        """Find out which chunks are there if that is unknown, and make the file durable if all are."""
        if file.complete or (file.checked and file.missing):
            return
        async with file.settling:
            try:
                if not file.checked:
                    file.missing = await self._in_thread(lambda: self.disk.missing(file.manifest))
                    file.checked = True
                if not (file.missing or file.complete) and self._kept.get(file.manifest.id) is file:
                    await self._in_thread(lambda: self.disk.mark_complete(file.manifest))
                    file.complete = file.checked
            except OSError as error:  # after a failed flush, reading may show what never reached the disk
                self._delete(file)
                raise _disk_error(error) from None

    # ---- room

    def _quota_of(self, owner: Owner) -> Quota:
        return self._accounts if isinstance(owner, bytes) else self._strangers

    def _make_room(self, manifest: Manifest, owner: Owner) -> None:
        quota, charge = self._quota_of(owner), _charge(manifest)
        self._forget_finished()
        if charge > quota.limit:
            raise _over_quota(manifest, owner, quota)
        for victim in self._victims_for_disk(charge, owner):
            self._delete(victim)
        idle = self._idle_files(quota)
        while not quota.fits(owner, charge) and (oldest := next(idle, None)) is not None:
            self._delete(oldest)
        try:
            evicted = quota.add(owner, manifest.id, charge)
        except TooMany:
            raise _over_quota(manifest, owner, quota) from None
        for file_id in evicted:
            self._delete(self._kept[file_id])

    def _make_room_for_task(self, manifest: Manifest, owner: Owner, overdraft: int) -> None:
        """If the owner's share does not suffice, take the room of any file that no task needs (rule 4)."""
        with suppress(NoSpace):
            self._make_room(manifest, owner)
            return
        quota, charge = self._accounts, _charge(manifest)
        over_quota, over_disk = quota.used_octets + charge - quota.limit, charge - self._free_bytes()
        victims, candidates = [], (file for file in self._kept.values() if not self._is_in_use(file))
        while over_quota > 0 or over_disk > 0:
            victim = next(candidates, None)
            if victim is None and over_quota <= overdraft and over_disk <= 0:
                break
            if victim is None:
                raise (
                    _over_quota(manifest, owner, quota)
                    if over_quota > overdraft
                    else _over_disk(charge - over_disk, charge)
                )
            if (over_disk > 0 and not victim.is_result) or (over_quota > 0 and victim.manifest.id in quota):
                victims.append(victim)
                over_quota -= quota.size_of(victim.manifest.id)
                over_disk -= self._disk_bytes(victim)
        for victim in victims:
            self._delete(victim)
        quota.add_existing(owner, manifest.id, charge)

    def _disk_bytes(self, file: KeptFile) -> int:
        """What a file takes of the disk, or is about to."""
        is_arriving = file.users or file.leased_until_ms > self._clock.now_ms()
        return file.manifest.size if is_arriving else file.have_bytes

    def _free_bytes(self) -> int:
        """The room on the disk that is not promised to a file yet."""
        promised = sum(self._disk_bytes(file) - file.have_bytes for file in self._kept.values() if file.missing)
        return self.disk.free_bytes() - DISK_RESERVE - promised

    def _idle_files(self, quota: Quota, owner: Owner | None = None) -> Iterator[KeptFile]:
        """Yield the files that nobody needs and that are idle or `owner`'s, least recently used first."""
        idle_since_ms = self._clock.now_ms() - IDLE_MS
        for file_id, file in list(self._kept.items()):
            if (
                file_id in quota
                and (file.used_ms < idle_since_ms or file.owner == owner)
                and not self._is_needed(file_id)
            ):
                yield file

    def _victims_for_disk(self, charge: int, owner: Owner) -> list[KeptFile]:
        """Return the files that must go because the disk is smaller than the quota. Raises NoSpace."""
        free = self._free_bytes()
        victims, candidates = (
            [],
            (file for file in self._idle_files(self._quota_of(owner), owner) if not file.is_result),
        )
        while free < charge:
            victim = next(candidates, None)
            if victim is None:
                raise _over_disk(free, charge)
            victims.append(victim)
            free += victim.have_bytes
        return victims

    def _forget_finished(self) -> None:
        self._results = {task: result for task, result in self._results.items() if self._needs.is_unfinished(task)}

    def _is_needed(self, file_id: bytes) -> bool:
        file = self._kept[file_id]
        return file.leased_until_ms > self._clock.now_ms() or self._is_in_use(file)

    def _is_in_use(self, file: KeptFile) -> bool:
        return file.users > 0 or self._needs.names_file(file.manifest.id) or file.manifest.id in self._results.values()

    def _touch(self, file: KeptFile) -> None:
        file_id = file.manifest.id
        if self._kept.get(file_id) is file:
            self._kept[file_id] = self._kept.pop(file_id)
            self._quota_of(file.owner).touch(file_id)
            now_ms = self._clock.now_ms()
            if now_ms // 60_000 != file.used_ms // 60_000:  # the disk need not know it to more than the minute
                with suppress(OSError):
                    self.disk.touch(file.manifest, now_ms)
            file.used_ms = now_ms

    def _delete(self, file: KeptFile) -> None:
        if self._kept.get(file.manifest.id) is file:
            del self._kept[file.manifest.id]
            self._quota_of(file.owner).drop(file.manifest.id)
            self._threads.submit(self.disk.discard(file.manifest).unlink, missing_ok=True)

    def sweep(self, keep_results_ms: int) -> int:
        """Delete the files whose time is over, and return their number. Being needed at a sweep counts as a use.

        The ledger and the inputs share the disk. If they have grown into the reserve, other files than results go early.
        """
        now_ms, deleted = self._clock.now_ms(), 0
        short_bytes = DISK_RESERVE - self.disk.free_bytes()
        self._forget_finished()
        for file_id, file in list(self._kept.items()):
            keep_ms = keep_results_ms if file.is_result else KEEP_MS
            if self._is_needed(file_id):
                self._touch(file)
            elif (short_bytes > 0 and not file.is_result) or file.used_ms + keep_ms < now_ms:
                self._delete(file)
                short_bytes -= file.have_bytes
                deleted += 1
        return deleted


_CACHED_CHUNKS = 8
"""A user reads a result from its executor. So another server's copy reuses this much of the page cache."""
_DISK_FIX = "use another node, or try again once its operator has freed disk space; the upload goes on where it stopped"


def _disk_error(error: OSError) -> NoSpace:
    return NoSpace(f"this server's disk does not take the file: {error.strerror}", fix=_DISK_FIX)


def _over_disk(free: int, charge: int) -> NoSpace:
    return NoSpace(f"this server's disk has space for {max(free, 0):,} of {charge:,} bytes", fix=_DISK_FIX)


def _over_quota(manifest: Manifest, owner: Owner, quota: Quota) -> NoSpace:
    is_account = isinstance(owner, bytes)
    return NoSpace(
        f"this server has no disk space for your file of {manifest.size:,} bytes: it keeps {quota.limit:,} bytes of "
        f"{'files' if is_account else 'files of uploaders without a deposit'}, and {quota.used_octets:,} are taken",
        fix="use another node, or wait until tasks have ended" if is_account else "make a deposit, and sign the upload",
    )


def _not_here(file_id: bytes) -> NotFound:
    return NotFound(
        f"this node does not have file 0x{file_id.hex()}", field="id", fix="PUT its manifest, or ask another node"
    )


def _check_index(manifest: Manifest, index: int) -> None:
    if index >= manifest.chunks:
        raise NotFound(f"the file has {manifest.chunks} chunks", field="index", fix="count chunks from 0")
