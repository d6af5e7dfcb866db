"""The jobs that a gateway remembers, by id and by key, within limits of number, size and age."""

import logging
import secrets
from collections.abc import Collection, Iterable
from contextlib import suppress
from itertools import takewhile
from pathlib import Path

from msgspec import structs

from edgora.client import Journal
from edgora.client.tools import bills_with_tasks
from edgora.gateway.jobs.ended import EndedJobs
from edgora.gateway.jobs.job import GatewayJob, JobRecord, Need, Output, unix_ms
from edgora.gateway.jobs.request import JobRequest
from edgora.gateway.jobs.store import Store
from edgora.gateway.problems import KEY_HEADER, Gone, KeyReused, RequestLost, problem_of
from edgora.gateway.spool import Spool
from edgora.wire.errors import NoSpace, NotFound

__all__ = ["JobTable"]

_log = logging.getLogger("edgora.gateway")

_KEPT_JOBS, _KEPT_BYTES, _KEPT_DAYS = 1_000, 2**29, 7
_KEPT_MS = _KEPT_DAYS * 86_400_000


class JobTable:
    """It begins with the jobs of its store. Those that are unfinished still have to be run."""

    def __init__(self, store: Store, spool: Spool, journal: Journal | None = None) -> None:
        """`journal` is the one with which the stored jobs ran. Without it, any that has begun may have paid."""
        self._store, self._spool = store, spool
        self.all: dict[str, GatewayJob] = {}
        """By id, oldest first."""
        self._ended = EndedJobs()
        self._unended: dict[str, GatewayJob] = {}
        self._last_number = 0
        jobs = store.jobs()
        _find_payments([record for record, _ in jobs], journal)
        for stored, is_whole in jobs:
            record = stored if is_whole else structs.replace(stored, output=None, ended_ms=None, may_run_again=False)
            job = self.all[record.id] = GatewayJob(record, record.output or Output(spool.folder()))
            self._last_number = record.number
            self._file(job)
            if not is_whole:
                job.end("failed", problem_of(Gone("the job's files are missing or damaged on the gateway's disk")))
                self.update(job)
        self.forget_oldest()

    def get(self, job_id: str) -> GatewayJob:
        if job_id not in self.all:
            fix = f"a gateway keeps up to {_KEPT_JOBS:,} jobs, for {_KEPT_DAYS} days"
            raise NotFound(f"there is no job {job_id[:80]!r}", field="id", fix=fix)
        return self.all[job_id]

    def active(self) -> list[GatewayJob]:
        return [job for job in self._unended.values() if job.is_active]

    def resumable(self) -> list[GatewayJob]:
        """Return the jobs that may still need their tasks in the journal."""
        return [job for job in self.all.values() if job.is_active or job.record.may_run_again]

    def has_key(self, key: str | None) -> bool:
        return key is not None and self._store.key_use(key) is not None

    def with_key(self, key: str | None, digest: str | None) -> GatewayJob | None:
        """Return the job of an earlier request with this key. Raises Refused if that request or its job is another."""
        if key is None or (use := self._store.key_use(key)) is None:
            return None
        if use.digest != digest:
            detail = f"the key {key!r} belongs to job {use.job}, whose request had another path, query or body"
            raise KeyReused(detail, field=KEY_HEADER, fix="send a new key with each new request")
        if use.job not in self.all:
            raise Gone(f"the key {key!r} belongs to job {use.job}, which is deleted", field=KEY_HEADER)
        return self.all[use.job]

    def add(self, request: JobRequest, key: str | None, digest: str | None, *, is_detached: bool) -> GatewayJob:
        """Store a new job, or put a failed one with this key back into the queue. Raises NoSpace."""
        if (failed := self.with_key(key, digest)) is not None:
            old = failed.record
            record = structs.replace(
                old, state="queued", ended_ms=None, problem=None, output=None, events=[*old.events], fetched=frozenset()
            )
        else:
            self._last_number += 1
            record = JobRecord(
                id=secrets.token_hex(12),
                number=self._last_number,
                name=request.name,
                key=key,
                is_detached=is_detached,
                submitted_ms=unix_ms(),
                may_have_called=False,
            )
        record.request, record.may_run_again = request, False
        job = GatewayJob(record, Output(self._spool.folder()))
        self._store.save(record, digest)
        self.all[job.id] = job
        self._file(job)
        return job

    def _file(self, job: GatewayJob) -> None:
        """Put a job where it belongs now."""
        if self.all.get(job.id) is not job:
            return
        if job.has_ended:
            self._unended.pop(job.id, None)
            self._ended.put(job)
        else:
            self._ended.discard(job.id)
            self._unended[job.id] = job

    def begin(self, job: GatewayJob) -> None:
        """Note that a job may pay from now on. Raises NoSpace."""
        job.record.state, job.record.may_have_paid = "running", True
        if not job.is_resumed:
            job.record.started_ms = unix_ms()
        job.tell("running", "")
        self._store.save(job.record)

    def begin_call(self, record: JobRecord) -> None:
        """Note that a job is about to send a call in a channel. Raises NoSpace."""
        if not record.may_have_called:
            record.may_have_called = True
            self._store.save(record)

    def check_age(self, job: GatewayJob) -> None:
        """Raise RequestLost for a job that has paid nothing, and is so old that its caller may no longer want it."""
        if not job.is_resumed and unix_ms() - job.record.submitted_ms > _KEPT_MS:
            raise RequestLost(f"the job has waited for more than {_KEPT_DAYS} days, and has signed nothing")

    def mark_fetched(self, job: GatewayJob, path: Path) -> None:
        if self.all.get(job.id) is job and job.has_ended and not job.is_fetched(path):
            job.record.fetched |= {path.name}
            self.update(job)

    def update(self, job: GatewayJob) -> None:
        """Store a job as it is now. A full disk must not cost its caller the result."""
        job.record.costs = _stored_costs(job)
        if (proof := job.output.proof) is not None and proof.name not in job.output.folder.digests:
            with suppress(NoSpace):
                job.output.folder.record_digest(proof)  # the SDK writes these files itself
        self._file(job)
        try:
            self._store.save(job.record)
        except NoSpace as error:
            _log.warning("a job was not stored", extra={"job": job.id, "detail": error.detail})

    def update_costs(self) -> None:
        """The ledger decides what a cancelled or verified task costs after its job has ended."""
        for job in self.all.values():
            if job.has_ended and job.record.costs != _stored_costs(job):
                self.update(job)

    def forget(self, job: GatewayJob) -> None:
        job.output.folder.remove()  # first, since the database may need the space
        self.all.pop(job.id, None)
        self._unended.pop(job.id, None)
        self._ended.discard(job.id)
        with suppress(NoSpace):
            self._store.forget(job.record)

    def forget_oldest(self) -> None:
        """Forget the jobs and keys that are too old, and then keep to the other limits."""
        due_ms = unix_ms() - _KEPT_MS
        for need in Need:
            old = takewhile(lambda job: (job.record.ended_ms or 0) < due_ms, self._ended.oldest_first(need))
            for job in list(filter(_is_idle, old)):
                self._evict(job)
        self.keep_to_limits()
        with suppress(NoSpace):
            self._store.forget_keys(due_ms)

    def keep_to_limits(self, newest: GatewayJob | None = None) -> None:
        """Forget jobs, but none from `newest` on, until number and size fit: fetched jobs go first, oldest first."""
        if self._fits():
            return
        spared = _last_fetched(filter(_is_idle, self._ended.newest_first(Need.NOTHING, Need.SOME)))

        def make_room(needs: Collection[Need], uncounted: Collection[GatewayJob]) -> bool:
            while not self._fits(uncounted):
                in_turn = (job for need in needs for job in self._ended.oldest_first(need))
                job = next((job for job in in_turn if _is_idle(job) and job not in spared), None)
                if job is None or job is newest:
                    return False
                self._evict(job)
            return True

        if not make_room([Need.NOTHING], ()):
            # Jobs that are being answered, or just were, do not count here: they must push out nothing unfetched.
            make_room(sorted(Need), spared | {job for job in self.all.values() if not _is_idle(job) and job.has_ended})

    def _fits(self, uncounted: Collection[GatewayJob] = ()) -> bool:
        count = len(self._ended) - len(uncounted)
        size = self._ended.size - sum(job.output.folder.size for job in uncounted)
        return count <= 1 or (count <= _KEPT_JOBS and size <= _KEPT_BYTES)

    def _evict(self, job: GatewayJob) -> None:
        if job.need is Need.ALL:
            _log.warning("a result that nobody has fetched was dropped, to keep to the limits", extra={"job": job.id})
        self.forget(job)


def _is_idle(job: GatewayJob) -> bool:
    return not job.callers and not job.readers


def _last_fetched(newest_first: Iterable[GatewayJob]) -> set[GatewayJob]:
    """Return the newest jobs that were answered. They stay, and may exceed the limits by a tenth.

    Otherwise a table full of unfetched results would leave no time for a retry, a proof or a second file.
    """
    last, room = set[GatewayJob](), _KEPT_BYTES // 10
    for job in newest_first:
        if len(last) >= _KEPT_JOBS // 10:
            break
        if job.output.folder.size <= room:
            last.add(job)
            room -= job.output.folder.size
    return last


def _find_payments(records: list[JobRecord], journal: Journal | None) -> None:
    """Correct `may_have_paid` of unfinished jobs. It is set when a job begins, which may be long before it signs."""
    for record in records:
        is_unpaid = record.started_ms is None or (record.may_run_again and not record.may_have_paid)
        if record.may_have_called is None and is_unpaid:  # version 0.5 did not note calls
            record.may_have_called = False
    if journal is not None:
        unfinished = {record.id: record for record in records if record.ended_ms is None}
        signed = bills_with_tasks(journal, unfinished)
        for record in unfinished.values():
            record.may_have_paid = record.id in signed or bool(record.may_have_called or record.costs)


def _stored_costs(job: GatewayJob) -> dict[str, str]:
    return {task.hex(): str(wei) for task, wei in job.costs.items()}
