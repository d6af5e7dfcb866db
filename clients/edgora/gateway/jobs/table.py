"""The jobs that a gateway remembers, by id and by key.

An ended job stays for its whole time unless it was fetched. Unfetched jobs are limited by refusing new ones, and fetched
jobs by forgetting the oldest. Only unfinished and recently used jobs are in memory; the others are read from the store.
"""

import logging
import secrets
from collections import OrderedDict
from collections.abc import Iterable
from contextlib import suppress

from msgspec import structs

from edgora.client import Journal
from edgora.client.tools import DiskFull, bills_with_tasks, format_bytes
from edgora.gateway.jobs.ended import EndedJobs, JobSummary
from edgora.gateway.jobs.job import GatewayJob, JobRecord, Output, unix_ms
from edgora.gateway.jobs.request import JobRequest
from edgora.gateway.jobs.store import Store
from edgora.gateway.problems import KEY_HEADER, Gone, KeyReused, RequestLost, problem_of
from edgora.gateway.spool import Spool
from edgora.wire.errors import NoSpace, NotFound

_log = logging.getLogger("edgora.gateway")

_KEPT_JOBS, _KEPT_BYTES, _KEPT_DAYS = 1_000, 2**29, 7
"""The first two concern only fetched jobs."""
_KEPT_MS = _KEPT_DAYS * 86_400_000
_UNFETCHED_BYTES = 2**30
_BYTES_PER_JOB = 2**14
"""What a job takes on the disk besides its files' content: its record, its folder, and partly filled blocks."""
_LOADED_JOBS = 1_000
"""So many ended jobs stay in memory, where the ledger's last word on their costs reaches them."""


class JobTable:
    """It begins with the jobs of its store. Those that are unfinished still have to be run."""

    def __init__(self, store: Store, spool: Spool, journal: Journal | None = None) -> None:
        """`journal` is the one with which the stored jobs ran. Without it, any that has begun may have paid."""
        self._store, self._spool = store, spool
        self._loaded: dict[str, GatewayJob] = {}
        self._recent = OrderedDict[str, None]()
        """The ids of ended jobs that are loaded, in the order of their last use."""
        self._unsaved: set[str] = set()
        self._ended = EndedJobs()
        self._unended: dict[str, GatewayJob] = {}
        numbers = store.job_numbers()
        self._last_number = max(numbers, default=0)
        unfinished = []
        for number in numbers:
            record, is_whole = store.job(number)
            if record.ended_ms is None:
                unfinished.append((record, is_whole))
            else:
                _find_payments([record], None)
                self._load(record, is_whole=is_whole)
        _find_payments([record for record, _ in unfinished], journal)
        for record, is_whole in unfinished:
            self._load(record, is_whole=is_whole)
        self.forget_oldest()

    def _load(self, record: JobRecord, *, is_whole: bool) -> GatewayJob:
        if not is_whole:
            if record.output is not None:
                record.output.folder.remove()
            record = structs.replace(record, output=None, ended_ms=None, may_run_again=False, fetched=frozenset())
        job = self._loaded[record.id] = GatewayJob(record, record.output or Output(self._spool.folder()))
        self._file(job)
        if not is_whole:
            job.end("failed", problem_of(Gone("the job's files are missing or damaged on the gateway's disk")))
            self.update(job)
        return job

    def __contains__(self, job_id: str) -> bool:
        return job_id in self._loaded or job_id in self._ended.by_id

    def get(self, job_id: str) -> GatewayJob:
        if job_id not in self:
            fix = f"a gateway keeps a job for {_KEPT_DAYS} days, but of the fetched ones only the last {_KEPT_JOBS:,}"
            raise NotFound(f"there is no job {job_id[:80]!r}", field="id", fix=fix)
        if (job := self._loaded.get(job_id)) is None:
            record, is_whole = self._store.job(self._ended.by_id[job_id].number)
            return self._load(record, is_whole=is_whole)
        if job.has_ended:
            self._note_use(job)
        return job

    def peek(self, job_id: str) -> GatewayJob:
        """Like `get`, only to describe a job. A long list must not push the recent ones out of memory."""
        if (job := self._loaded.get(job_id)) is None:
            record, _ = self._store.job(self._ended.by_id[job_id].number)
            assert record.output is not None
            record.output.folder.keep()
            job = GatewayJob(record, record.output)
        return job

    def summaries(self) -> list[JobSummary]:
        """Return all jobs, newest first."""
        return sorted([*self._ended.by_id.values(), *map(JobSummary.of, self._unended.values())], reverse=True)

    @property
    def unfetched_bytes(self) -> int:
        ended = self._ended
        return ended.size - ended.fetched_size + _BYTES_PER_JOB * (len(ended.by_id) - len(ended.fetched))

    @property
    def has_room(self) -> bool:
        return self.unfetched_bytes + _BYTES_PER_JOB * len(self._unended) < _UNFETCHED_BYTES

    def check_room(self) -> None:
        """Raise NoSpace if no further result can wait for its caller. Those of accepted jobs are kept in any case."""
        if not self.has_room:
            detail = f"results that nobody has fetched fill the gateway's {format_bytes(_UNFETCHED_BYTES)} for them"
            fix = (
                "fetch the results and files of the jobs in /v1/jobs?fetched=false, or DELETE those jobs; "
                "or wait for the answer, without respond-async and wait=false"
            )
            raise NoSpace(detail, field="Prefer", fix=fix)

    def is_fetched(self, job_id: str) -> bool:
        return job_id in self._ended.fetched

    def active(self) -> list[GatewayJob]:
        return [job for job in self._unended.values() if job.is_active]

    def resumable(self) -> list[GatewayJob]:
        """Return the jobs that may still need their tasks in the journal."""
        return [job for job in self._loaded.values() if job.is_active or job.record.may_run_again]

    def with_task(self, task: bytes) -> list[GatewayJob]:
        """Return the unfinished and the recent jobs that have paid this task."""
        return [job for job in self._loaded.values() if task in job.costs]

    def has_key(self, key: str | None) -> bool:
        return key is not None and self._store.key_use(key) is not None

    def with_key(self, key: str | None, digest: str | None) -> GatewayJob | None:
        """Return the job of an earlier request with this key. Raises Refused if that request or its job is another."""
        if key is None or (use := self._store.key_use(key)) is None:
            return None
        if use.digest != digest:
            detail = f"the key {key!r} belongs to job {use.job}, whose request had another path, query or body"
            raise KeyReused(detail, field=KEY_HEADER, fix="send a new key with each new request")
        if use.job not in self:
            raise Gone(f"the key {key!r} belongs to job {use.job}, which is deleted", field=KEY_HEADER)
        return self.get(use.job)

    def add(self, request: JobRequest, key: str | None, digest: str | None, *, is_detached: bool) -> GatewayJob:
        """Store a new job, or put a failed one with this key back into the queue. Raises DiskFull."""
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
        self._loaded[job.id] = job
        self._file(job)
        return job

    def _file(self, job: GatewayJob) -> None:
        """Put a job where it belongs now."""
        if self._loaded.get(job.id) is not job:
            return
        if job.has_ended:
            self._unended.pop(job.id, None)
            job.output.folder.keep()
            self._ended.put(job)
            self._spool.kept_bytes = self._ended.size
            self._note_use(job)
        else:
            self._remove_ended(job.id)
            self._unended[job.id] = job

    def _note_use(self, job: GatewayJob) -> None:
        self._recent[job.id] = None
        self._recent.move_to_end(job.id)
        if len(self._recent) > _LOADED_JOBS:
            oldest = self._loaded[self._recent.popitem(last=False)[0]]
            if oldest.id not in self._unsaved and _can_unload(oldest):
                del self._loaded[oldest.id]

    def _remove_ended(self, job_id: str) -> None:
        self._recent.pop(job_id, None)
        if (summary := self._ended.discard(job_id)) is not None:
            self._spool.remove_kept(summary.folder)
            self._spool.kept_bytes = self._ended.size

    def begin(self, job: GatewayJob) -> None:
        """Note that a job may pay from now on. Raises DiskFull."""
        job.record.state, job.record.may_have_paid = "running", True
        if not job.is_resumed:
            job.record.started_ms = unix_ms()
        job.tell("running", "")
        self._store.save(job.record)

    def begin_call(self, record: JobRecord) -> None:
        """Note that a job is about to send a call in a channel. Raises DiskFull."""
        if not record.may_have_called:
            record.may_have_called = True
            self._store.save(record)

    def check_age(self, job: GatewayJob) -> None:
        """Raise RequestLost for a job that has paid nothing, and is so old that its caller may no longer want it."""
        if not job.is_resumed and unix_ms() - job.record.submitted_ms > _KEPT_MS:
            raise RequestLost(f"the job has waited for more than {_KEPT_DAYS} days, and has signed nothing")

    def mark_fetched(self, job: GatewayJob, names: Iterable[str]) -> None:
        """Note that a caller has got these of a job's files or `outcomes`."""
        record = job.record
        is_current = self._loaded.get(job.id) is job and job.has_ended
        if is_current and record.is_detached and (new := frozenset(names) - record.fetched):
            record.fetched |= new
            self.update(job)

    def mark_error_seen(self, job: GatewayJob) -> None:
        """Note that a caller was told how a job has ended. Without a result, that is all there is to fetch."""
        if job.output.content is None:
            self.mark_fetched(job, job.outcomes)

    def update(self, job: GatewayJob) -> None:
        """Store a job as it is now. A full disk must not cost its caller the result."""
        job.record.costs = _stored_costs(job)
        if (proof := job.output.proof) is not None and proof.name not in job.output.folder.digests:
            with suppress(DiskFull):
                job.output.folder.record_digest(proof)  # the SDK writes these files itself
        self._file(job)
        try:
            self._store.save(job.record)
            self._unsaved.discard(job.id)
        except DiskFull as error:
            self._unsaved.add(job.id)
            _log.warning("a job was not stored", extra={"job": job.id, "detail": error.detail})

    def update_costs(self) -> None:
        """The ledger decides what a cancelled or verified task costs after its job has ended."""
        for job in list(self._loaded.values()):
            if job.has_ended and job.record.costs != _stored_costs(job):
                self.update(job)

    def forget(self, job_id: str) -> None:
        """Forget an ended job."""
        number = self._ended.by_id[job_id].number
        self._remove_ended(job_id)  # first, since the database may need the space
        self._loaded.pop(job_id, None)
        self._unsaved.discard(job_id)
        with suppress(DiskFull):
            self._store.forget(number)

    def forget_oldest(self) -> None:
        """Forget the jobs and keys that are too old, and then keep to the other limits."""
        due_ms = unix_ms() - _KEPT_MS
        for job in [job for job in self._ended.by_id.values() if job.ended_ms < due_ms and self._is_idle(job.id)]:
            if not self.is_fetched(job.id):
                _log.warning("a result that nobody has fetched was dropped after its time", extra={"job": job.id})
            self.forget(job.id)
        self.keep_to_limits()
        with suppress(DiskFull):
            self._store.forget_keys(due_ms)

    def keep_to_limits(self) -> None:
        """Forget fetched jobs until their number and size fit. The last one stays, for a retry or its proof."""
        fetched = self._ended.fetched
        while len(fetched) > _KEPT_JOBS or self._ended.fetched_size > _KEPT_BYTES:
            oldest = next(filter(self._is_idle, fetched), None)
            if oldest is None or oldest == next(reversed(fetched)):
                return
            self.forget(oldest)

    def _is_idle(self, job_id: str) -> bool:
        return (job := self._loaded.get(job_id)) is None or not (job.callers or job.readers)


def _can_unload(job: GatewayJob) -> bool:
    """Whether the store has all that anybody needs of an ended job. A channel's proof is made when it is asked for."""
    has_proof_to_make = job.output.in_channel.channel is not None and job.output.proof is None
    is_resumable = job.record.may_run_again and job.record.may_have_paid
    return not (job.callers or job.readers or has_proof_to_make or is_resumable)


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
