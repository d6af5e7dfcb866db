"""What the gateway's jobs pay for gas. A batch pays long after a job has ended, so the ledger is asked on demand."""

import asyncio
import math
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from cachetools import FIFOCache

from edgora.client import AsyncClient
from edgora.client.tools import Payment, look_up_payments
from edgora.gateway.jobs.job import GatewayJob
from edgora.wire.errors import EdgoraError

_PATIENCE_S = 2.0
"""A job must be readable while the nodes are away. It then shows the highest fee."""
_REST_S = 10.0
"""After a look-up that took too long, a long list of jobs must not wait again for each of its pieces."""
_KEPT_PAYMENTS = 20_000


class JobGas(NamedTuple):
    """In wei."""

    paid: int
    most: int | None
    """`paid`, and the highest fee of each task that is not settled. None if the consortium is not known yet."""


@dataclass(slots=True)
class _Split:
    """Divides a task's gas among its jobs as its cost is divided.

    Each job gets a stretch of the cost, whose two ends are rounded. So no wei is lost between neighbours.
    """

    payment: Payment
    starts: dict[str, int] = field(default_factory=dict)
    end: int = 0

    def share(self, job_id: str, cost: int) -> int:
        if job_id not in self.starts:
            self.starts[job_id], self.end = self.end, self.end + cost
        return self._gas_up_to(self.starts[job_id] + cost) - self._gas_up_to(self.starts[job_id])

    def _gas_up_to(self, cost: int) -> int:
        amount, settling = self.payment
        return settling * min(cost, amount) // max(1, amount)


class JobFees:
    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._splits = FIFOCache[bytes, _Split](_KEPT_PAYMENTS)
        self._rests_until_s = -math.inf

    async def look_up(self, jobs: Iterable[GatewayJob]) -> None:
        """Ask the validators about the tasks of those jobs that have ended."""
        clock = asyncio.get_running_loop().time
        ended = sorted((job for job in jobs if job.has_ended), key=lambda job: job.record.ended_ms or 0)
        tasks = dict.fromkeys(task for job in ended for task in _charged(job) if task not in self._splits)
        if tasks and clock() >= self._rests_until_s:
            try:
                await asyncio.wait_for(self._ask(tasks), _PATIENCE_S)
            except EdgoraError, TimeoutError:
                self._rests_until_s = clock() + _REST_S

    async def _ask(self, tasks: Iterable[bytes]) -> None:
        session = self._client.session
        if session.trust is None:  # the gateway has just started
            await self._client.connect()
        if session.known()[0].genesis.market.gas_price:
            await self._client._run(look_up_payments(session, tasks, self._note))  # noqa: SLF001 - no public operation

    async def gas_of(self, job: GatewayJob) -> JobGas:
        """Return what is known without asking a node."""
        paid, unpaid = 0, []
        for task, cost in _charged(job).items():
            if (split := self._splits.get(task)) is None:
                unpaid.append(task)
            else:
                paid += split.share(job.id, cost)
        if not unpaid:
            return JobGas(paid, paid)
        is_known = self._client.session.trust is not None
        return JobGas(paid, paid + await self._client.max_settling(unpaid) if is_known else None)

    def _note(self, task: bytes, payment: Payment | None) -> None:
        if payment is not None:
            self._splits.setdefault(task, _Split(payment))


def _charged(job: GatewayJob) -> dict[bytes, int]:
    """A task that has ended without a cost pays no gas."""
    return {task: cost for task, cost in job.costs.items() if cost or not job.has_ended}
