"""The jobs that a gateway remembers, by id and by key, within limits of number, size and age."""

import logging
import secrets
from contextlib import suppress

from msgspec import structs

from edgora.gateway.jobs.job import GatewayJob, JobRecord, Output, unix_ms
from edgora.gateway.jobs.request import JobRequest
from edgora.gateway.jobs.store import Store
from edgora.gateway.problems import KEY_HEADER, Gone, KeyReused, problem_of
from edgora.gateway.spool import Spool
from edgora.wire.errors import NoSpace, NotFound

__all__ = ["JobTable"]

_log = logging.getLogger("edgora.gateway")

_KEPT_JOBS, _KEPT_BYTES, _KEPT_DAYS = 1_000, 2**29, 7


class JobTable:
    """It begins with the jobs of its store. Those that are unfinished still have to be run."""

    def __init__(self, store: Store, spool: Spool) -> None:
        self._store, self._spool = store, spool
        self.all: dict[str, GatewayJob] = {}
        """By id, oldest first."""
        self._last_number = 0
        for stored, is_whole in store.jobs():
            record = stored if is_whole else structs.replace(stored, output=None, ended_ms=None, may_run_again=False)
            job = self.all[record.id] = GatewayJob(record, record.output or Output(spool.folder()))
            self._last_number = record.number
            if not is_whole:
                job.end("failed", problem_of(Gone("the job's files are missing or damaged on the gateway's disk")))
                self.update(job)
        self.forget_oldest()

    def get(self, job_id: str) -> GatewayJob:
        if job_id not in self.all:
            fix = f"a gateway keeps its newest {_KEPT_JOBS:,} jobs, for {_KEPT_DAYS} days"
            raise NotFound(f"there is no job {job_id[:80]!r}", field="id", fix=fix)
        return self.all[job_id]

    def active(self) -> list[GatewayJob]:
        return [job for job in self.all.values() if job.is_active]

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
                old, state="queued", ended_ms=None, problem=None, output=None, events=[*old.events]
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
            )
        record.request, record.may_run_again = request, False
        job = GatewayJob(record, Output(self._spool.folder()))
        self._store.save(record, digest)
        self.all[job.id] = job
        return job

    def begin(self, job: GatewayJob) -> None:
        """Note that a job may pay from now on. Raises NoSpace."""
        job.record.state, job.record.may_have_paid = "running", True
        if not job.is_resumed:
            job.record.started_ms = unix_ms()
        job.tell("running", "")
        self._store.save(job.record)

    def update(self, job: GatewayJob) -> None:
        """Store a job as it is now. A full disk must not cost its caller the result."""
        job.record.costs = _stored_costs(job)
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
        with suppress(NoSpace):
            self._store.forget(job.record)

    def forget_oldest(self, newest: GatewayJob | None = None) -> None:
        due_ms = unix_ms() - _KEPT_DAYS * 86_400_000
        ended = [job for job in self.all.values() if job.has_ended and (not job.callers or job is newest)]
        ended.sort(key=lambda job: job.record.ended_ms or 0)
        count, size = len(ended), sum(job.output.folder.size for job in ended)
        for job in ended:
            is_too_much = count > 1 and (count > _KEPT_JOBS or size > _KEPT_BYTES)
            if job is newest or (not is_too_much and (job.record.ended_ms or 0) >= due_ms):
                break
            count, size = count - 1, size - job.output.folder.size
            self.forget(job)
        with suppress(NoSpace):
            self._store.forget_keys(due_ms)


def _stored_costs(job: GatewayJob) -> dict[str, str]:
    return {task.hex(): str(wei) for task, wei in job.costs.items()}
