"""What a duty knows of one run, and how it stops it (market.md 5).

The sandbox only says that a run was stopped. Which code is filed for that depends on who stopped it, and why.
"""

from dataclasses import dataclass, field, replace
from typing import NamedTuple

from msgspec import structs

from edgora.compute.limits import Progress, RunResult
from edgora.compute.stop import Stop
from edgora.market.duties import AuditDuty, RunDuty
from edgora.node.data.records import InputRecord
from edgora.node.runs.native_time import run_by_time, verify_by_time
from edgora.ports.runner import Job, Runner
from edgora.wire.market.transactions import PAID_CODES, STOPPED_CODES, ResultCode
from edgora.wire.tasks.runtimes import kind_of
from edgora.wire.units import Fuel


@dataclass(slots=True)
class RunControl:
    """An executor's run. With the defaults, nothing stops it."""

    budget_ms: int | None = None
    """The processor time after which the sandbox stops the run."""
    promised_ms: int = 0
    """The processor time from which a run that meets its deadline counts as slow, and not its server as late."""
    due_wall_ms: int = 0
    """A run that meets its deadline after less than this was kept waiting: for its files, its compiler or memory."""
    stop_fuel: int | None = None
    cancelled: bool = False
    progress: Progress = field(default_factory=Progress)
    stop: Stop = field(default_factory=Stop)
    speed: int = 0
    """The speed at which the ledger values processor time."""
    is_compared: bool = True
    """Whether another server may compute the task too."""
    has_caller_time: bool = True
    """As the duty says (`market.tasks.caller_time`)."""

    def cancel(self) -> None:
        """Stop the run because its UE asks for that."""
        self.cancelled = True
        self.stop.cancel()

    async def compute(self, runner: Runner, job: Job) -> RunResult:
        if kind_of(job.runtime).is_paid_by_time:
            return await run_by_time(runner, job, job.limits.fuel, None, is_compared=self.is_compared)
        if job.limits.is_shared:
            job = replace(job, limits=replace(job.limits, valued_speed=self.speed))
        return await runner.run(job)

    def meet_deadline(self) -> None:
        self.stop.cancel()

    def conclude(self, result: RunResult) -> RunResult:
        """Return the result as it is filed."""
        if result.code is not ResultCode.CANCELLED or self.cancelled:
            return result
        code, reason = ResultCode.WALL, f"not done at its deadline, after {result.cpu_ms} ms of processor time"
        if result.cpu_ms >= max(1, self.promised_ms):
            code = ResultCode.SLOW
        elif result.wall_ms < self.due_wall_ms:  # whoever sends files slowly must not make this server the late one
            code, reason = ResultCode.UNAVAILABLE, f"it could begin only {result.wall_ms} ms before its deadline"
        return replace(result, code=code, reason=reason, log=structs.replace(result.log, reason=reason))


class AuditControl(RunControl):
    """An auditor's run. If the executor stopped its own, this one checks that the program gets as far."""

    def __init__(self, duty: AuditDuty) -> None:
        self._duty = duty
        self._repeats_stop = duty.stopped is not None and duty.offer.runtime_kind.stops_at_fuel
        budget_ms = duty.budget_ms if duty.stopped is None or self._repeats_stop else duty.stop_ms
        super().__init__(budget_ms or None, stop_fuel=duty.fuel if self._repeats_stop else None)
        self.has_caller_time, self.out_of_budget = duty.has_caller_time, False

    async def prepare(self, record: InputRecord) -> None:
        """Fetch what the run needs besides its sealed input, files and module. An ordinary task needs nothing."""

    async def compute(self, runner: Runner, job: Job) -> RunResult:
        if kind_of(job.runtime).is_paid_by_time:
            return await verify_by_time(runner, job, self._duty.code, self._duty.fuel)
        if job.limits.is_shared and self._duty.code is ResultCode.OK:
            job = replace(job, limits=replace(job.limits, filed_fuel=self._duty.fuel))
        return await runner.run(job)

    def conclude(self, result: RunResult) -> RunResult:
        duty = self._duty
        if duty.stopped is not None and result.tariff_fuel is not None:
            # A native stop has its fuel from the clock, so no ending here refutes it: a model may fail late, for little
            # fuel. What refutes it is more fuel than a whole run has, or an ending before the model began.
            return replace(result, code=duty.stopped, output=b"", fuel_used=Fuel(min(duty.fuel, result.tariff_fuel)))
        if duty.stopped is not None and not self._repeats_stop:
            # A classic run cannot be stopped at a given fuel. Only an earlier end refutes the executor.
            got_as_far = result.code in PAID_CODES and result.fuel_used >= duty.fuel
            if got_as_far or result.code in STOPPED_CODES:
                return replace(result, code=duty.stopped, output=b"", fuel_used=Fuel(duty.fuel))
        if result.code not in STOPPED_CODES:
            return result
        if duty.stopped is not None and result.fuel_used >= duty.fuel:
            return replace(result, code=duty.stopped)
        self.out_of_budget = True
        return replace(result, code=ResultCode.WALL)


class Work(NamedTuple):
    """A task or pack that computes here. Times are the ledger's."""

    duty: RunDuty
    control: RunControl
    began_ms: int
    stop_ms: int
    """When it is stopped, done or not."""
