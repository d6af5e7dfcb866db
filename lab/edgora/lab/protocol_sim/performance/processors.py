"""The CPUs of simulated machines: the CPU time of each operation, and the queueing for cores.

Virtual time advances in whole milliseconds. The remainder of a job below 1 ms carries over to the next job, so the
total time is exact.
"""

from collections import Counter, deque
from collections.abc import Callable
from typing import Protocol

import msgspec

Job = Callable[[], int]
"""A function that performs some work and returns its simulated CPU time in microseconds."""


class CpuCosts(msgspec.Struct, frozen=True, kw_only=True):
    """The CPU microseconds that each kind of operation takes. `edgora bench growth` measures them.

    The field names are the kinds of work that callers name as strings, and keys of that command's output.
    """

    message: int
    """Sending and receiving one message between servers. Each end is charged half."""
    step: int
    """Processing one received message in the replica."""
    check: int
    """Verifying one signature."""
    sign: int
    """Signing one message."""
    execute: int
    """Executing and storing one transaction in a node's consensus process, which orders the ledger."""
    follow: int
    """Applying one executed transaction in a node's API process, which follows the ledger and serves requests."""
    block: int
    """The fixed cost of one block on each server, excluding its messages and transactions."""
    request: int
    """Answering one request from a phone."""
    ask: int
    """Answering one request from another server."""
    run: int
    """Running one small task and encrypting its result."""
    phone: int
    """The phone's own work for one task."""
    second: int = 0
    """One second of a server's background work: polling the chain and the other servers."""


class CpuMeter:
    """Counts operations and converts them to CPU time."""

    def __init__(self, cpu_costs: CpuCosts) -> None:
        self._cost_us: dict[str, int] = msgspec.structs.asdict(cpu_costs)
        self.counts = Counter[str]()
        """The number of operations of each kind, keyed by the field name in `CpuCosts`."""

    def charge(self, work: str, count: float = 1) -> int:
        """Record `count` operations of the kind `work` and return their CPU microseconds."""
        self.counts[work] += count  # type: ignore[assignment]
        return round(count * self._cost_us[work])


class _Clock(Protocol):
    now: int

    def at(self, when_ms: int, act: Callable[..., None], *args: object) -> None: ...


class CorePool:
    """A pool of identical cores that serves jobs first come, first served."""

    def __init__(self, clock: _Clock, count: int) -> None:
        self._clock = clock
        self._idle_cores = count
        self._waiting: deque[tuple[Job, Callable[[], None]]] = deque()
        self._carry_us = 0
        self.busy_us = 0  # the CPU time of all jobs started so far; `performance` reports it

    def queue_job(self, job: Job, then: Callable[[], None]) -> None:
        """Queue a job. `then` is called once the job has run and its CPU time has elapsed."""
        self._waiting.append((job, then))
        self._start_jobs()

    def _start_jobs(self) -> None:
        while self._idle_cores and self._waiting:
            job, then = self._waiting.popleft()
            self._idle_cores -= 1
            spent_us = job()
            self.busy_us += spent_us
            whole_ms, self._carry_us = divmod(self._carry_us + spent_us, 1_000)
            self._clock.at(self._clock.now + whole_ms, self._finish_job, then)

    def _finish_job(self, then: Callable[[], None]) -> None:
        self._idle_cores += 1
        then()
        self._start_jobs()


class MeteredProcess:
    """A process that runs on a pool of cores and is charged for its operations by a `CpuMeter`."""

    def __init__(self, cores: CorePool, meter: CpuMeter) -> None:
        self._cores, self._meter = cores, meter

    def queue_work(self, work: str, then: Callable[[], None] = lambda: None, *, count: float = 1) -> None:
        """Queue `count` operations of the kind `work`, and call `then` when they are done."""
        self._cores.queue_job(lambda: self._meter.charge(work, count), then)
