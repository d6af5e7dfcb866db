"""The worker threads of the driver, which runs the replica. They verify signatures and write to the block store.

The native code that verifies signatures releases the GIL, so these threads really run in parallel.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import batched
from typing import NamedTuple

from edgora.crypto.sign import recover
from edgora.ledger.effects import Executed, Send, SnapshotImage, Verified, Verify
from edgora.ports.log import Log
from edgora.ports.store import BlockStore, PastBlock, StoredBlock
from edgora.wire.encoding.codec import encode

_INLINE_SIGNATURES = 32
"""A request with at most this many signatures is verified on the event loop. That takes a millisecond or two."""
_JOB_SIGNATURES = 256
"""Requests are batched into one thread job until the job has this many signatures."""


class SignatureChecks:
    """Verifies signatures for the replica: small requests inline, large ones in threads. Results come in any order."""

    def __init__(
        self, threads: int, on_verified: Callable[[Verified], None], on_error: Callable[[BaseException], None]
    ) -> None:
        self._threads, self._on_verified, self._on_error = threads, on_verified, on_error
        self._pool = ThreadPoolExecutor(threads, "edgora-check")
        self._waiting: deque[Verify] = deque()
        self._running_jobs = 0
        """The number of jobs that the threads are working on."""

    def check(self, verify: Verify) -> None:
        if len(verify.items) <= _INLINE_SIGNATURES:
            self._on_verified(_verify(verify))
            return
        self._waiting.append(verify)
        self._dispatch()

    def _dispatch(self) -> None:
        """Hand queued requests to idle threads. Batching several requests per job saves 10 % of CPU time or more."""
        while self._waiting and self._running_jobs < self._threads:
            job = [self._waiting.popleft()]
            while self._waiting and sum(len(verify.items) for verify in job) < _JOB_SIGNATURES:
                job.append(self._waiting.popleft())
            self._running_jobs += 1
            future = asyncio.get_running_loop().run_in_executor(self._pool, _verify_all, job)
            future.add_done_callback(self._on_job_done)

    def _on_job_done(self, future: asyncio.Future[list[Verified]]) -> None:
        self._running_jobs -= 1
        if future.cancelled():
            return
        error = future.exception()
        if error is not None:
            self._on_error(error)
            return
        for verified in future.result():
            self._on_verified(verified)
        self._dispatch()

    def close(self) -> None:
        """Blocks until the threads have ended."""
        self._pool.shutdown(cancel_futures=True)


def _verify(verify: Verify) -> Verified:
    return Verified(
        verify.token, tuple(recover(digest, signature) == signer for signer, digest, signature in verify.items)
    )


def _verify_all(job: Sequence[Verify]) -> list[Verified]:
    return [_verify(verify) for verify in job]


_GROUP_JOBS = 32
"""The maximum size of a group: the `StoreJob`s that the writer's thread gets in one call."""
_INLINE_BLOCKS = 2
"""A group of at most this many blocks is stored on the event loop, without the thread."""
_MAX_BACKLOG = 256
"""The replica pauses while more than this many jobs are queued."""
_SYNC_EVERY = 8
"""The number of jobs after which the store is synced to disk."""


class StoreJob(NamedTuple):
    """One job for the `StoreWriter`.

    A job stores a block (`executed`), stores a `snapshot`, or deletes the log segments that a snapshot replaces
    (those before the record `drop_before`). The driver sends the messages in `send` once the snapshot is stored.
    """

    executed: Executed | None = None
    snapshot: SnapshotImage | None = None
    send: Sequence[Send] = ()
    drop_before: int | None = None
    history: Sequence[PastBlock] = ()
    """Blocks that the replica has skipped."""


class StoreWriter:
    """Writes to the block store in a thread, and calls `on_stored` with each group of completed jobs."""

    def __init__(self, store: BlockStore, log: Log, on_stored: Callable[[Sequence[StoreJob]], None]) -> None:
        self._store, self._log, self._on_stored = store, log, on_stored
        self._thread = ThreadPoolExecutor(1, "edgora-store")
        self._jobs: deque[StoreJob] = deque()
        self._jobs_since_sync = 0
        """The number of jobs since the last sync began."""
        self._last_sync: asyncio.Future[None] | None = None
        self._wake, self._below_backlog = asyncio.Event(), asyncio.Event()
        self._below_backlog.set()

    def put(self, jobs: Iterable[StoreJob]) -> None:
        self._jobs.extend(jobs)
        if self._jobs:
            self._wake.set()
        if len(self._jobs) > _MAX_BACKLOG:
            self._below_backlog.clear()

    async def wait_for_space(self) -> None:
        """Wait until the backlog is small enough for the replica to continue."""
        await self._below_backlog.wait()

    async def run(self) -> None:
        """Perform queued jobs until cancelled. Raises Broken if the store fails."""
        loop = asyncio.get_running_loop()
        while True:
            await self._wake.wait()
            self._wake.clear()
            jobs = list(self._jobs)
            self._jobs.clear()
            for group in batched(jobs, _GROUP_JOBS, strict=False):
                if len(group) <= _INLINE_BLOCKS and all(job.executed is not None for job in group):
                    self._perform(group)
                else:
                    await loop.run_in_executor(self._thread, self._perform, group)
                self._on_stored(group)
                self._jobs_since_sync += len(group)
                if self._jobs_since_sync >= _SYNC_EVERY:
                    self._start_sync()
            self._below_backlog.set()

    def _start_sync(self) -> None:
        """Start syncing the store, unless a sync is in progress. Raises Broken if the previous sync failed."""
        if self._last_sync is not None:
            if not self._last_sync.done():
                return
            self._last_sync.result()  # raises the error of the previous sync, if any
        self._jobs_since_sync = 0
        self._last_sync = asyncio.get_running_loop().run_in_executor(self._thread, self._store.sync_to_disk)

    def _perform(self, jobs: Sequence[StoreJob]) -> None:
        """Perform the jobs, with one database transaction per block."""
        for job in jobs:
            if job.executed is not None:
                block, certificate, receipts, events, root, writes = job.executed
                stored = StoredBlock(block, certificate, receipts, root)
                self._store.append(stored, [encode(event) for event in events], writes)
            for past in job.history:
                self._store.append(past.stored, past.events)
            if job.snapshot is not None:
                self._store.save_snapshot(job.snapshot)
            if job.drop_before is not None:
                self._log.drop_before(job.drop_before)

    def close(self) -> None:
        """Blocks until the thread has ended."""
        self._thread.shutdown()
