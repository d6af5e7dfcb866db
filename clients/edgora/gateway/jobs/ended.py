"""The index of a gateway's ended jobs: enough to list, count and forget them while their records are on the disk."""

import sys
from collections import OrderedDict
from typing import NamedTuple, Self

from edgora.gateway.jobs.job import GatewayJob, JobState


class JobSummary(NamedTuple):
    number: int
    id: str
    name: str
    key: str | None
    state: JobState
    ended_ms: int
    """0 for an unfinished job."""
    folder: str
    size: int
    """The bytes of its files."""

    @classmethod
    def of(cls, job: GatewayJob) -> Self:
        record, folder = job.record, job.output.folder
        name, ended_ms = sys.intern(record.name), record.ended_ms or 0
        return cls(record.number, job.id, name, record.key, record.state, ended_ms, folder.path.name, folder.size)


class EndedJobs:
    """Change nothing while you iterate."""

    def __init__(self) -> None:
        self.by_id: dict[str, JobSummary] = {}
        self.fetched = OrderedDict[str, None]()
        """The ids of those that have nothing left to fetch, in the order in which that came about."""
        self.size = self.fetched_size = 0
        """The bytes of their files."""

    def put(self, job: GatewayJob) -> None:
        """Add a job, or note that it has changed."""
        self._uncount(job.id)
        summary = self.by_id[job.id] = JobSummary.of(job)
        self.size += summary.size
        if job.is_needed:
            self.fetched.pop(job.id, None)
        else:
            self.fetched[job.id] = None
            self.fetched_size += summary.size

    def discard(self, job_id: str) -> JobSummary | None:
        self._uncount(job_id)
        self.fetched.pop(job_id, None)
        return self.by_id.pop(job_id, None)

    def _uncount(self, job_id: str) -> None:
        if (summary := self.by_id.get(job_id)) is not None:
            self.size -= summary.size
            self.fetched_size -= summary.size if job_id in self.fetched else 0
