"""A gateway's ended jobs in the order in which they give way, so that no request has to look at all of them."""

import heapq
from bisect import bisect_left, insort
from collections.abc import Iterator
from itertools import count
from typing import NamedTuple

from edgora.gateway.jobs.job import GatewayJob, Need

__all__ = ["EndedJobs"]


class _Entry(NamedTuple):
    ended_ms: int
    turn: int
    """Among those that ended in the same millisecond."""
    need: Need
    size: int
    job: GatewayJob


class EndedJobs:
    """The jobs by `Need` and age. Change nothing while you iterate."""

    def __init__(self) -> None:
        self._by_id: dict[str, _Entry] = {}
        self._by_need: dict[Need, list[_Entry]] = {need: [] for need in Need}
        self._turns = count()
        self.size = 0
        """The bytes of all their files."""

    def __len__(self) -> int:
        return len(self._by_id)

    def put(self, job: GatewayJob) -> None:
        """Add a job, or note that its need or size has changed."""
        turn = self._by_id[job.id].turn if job.id in self._by_id else next(self._turns)
        self.discard(job.id)
        entry = self._by_id[job.id] = _Entry(job.record.ended_ms or 0, turn, job.need, job.output.folder.size, job)
        insort(self._by_need[entry.need], entry)
        self.size += entry.size

    def discard(self, job_id: str) -> None:
        if (entry := self._by_id.pop(job_id, None)) is not None:
            entries = self._by_need[entry.need]
            del entries[bisect_left(entries, entry)]
            self.size -= entry.size

    def oldest_first(self, need: Need) -> Iterator[GatewayJob]:
        return (entry.job for entry in self._by_need[need])

    def newest_first(self, *needs: Need) -> Iterator[GatewayJob]:
        return (entry.job for entry in heapq.merge(*(reversed(self._by_need[need]) for need in needs), reverse=True))
