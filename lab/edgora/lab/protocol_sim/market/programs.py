"""Models of programs, and what an honest server files for a run of one (market.md 5)."""

from typing import NamedTuple

from edgora.market.duties import AuditDuty, RunDuty
from edgora.wire.market.times import spent_fuel
from edgora.wire.market.transactions import STOPPED_CODES, ResultCode
from edgora.wire.units import ceil_div


class Outcome(NamedTuple):
    code: ResultCode
    fuel: int
    cpu_ms: int
    spent: int
    """What `cpu_ms` is worth in fuel."""

    @property
    def output(self) -> bytes:
        """What the run's digest and proof are made of. Of a stopped run that is its memory at the stop."""
        return b"memory at %d" % self.fuel if self.code in STOPPED_CODES else b"output"


class Program(NamedTuple):
    code: ResultCode
    fuel: int
    """What it uses until it ends."""
    slowness_percent: int
    """Its processor time for a unit of fuel, compared with the code with which servers measure."""

    def after(self, cpu_ms: int, speed: int, stop: ResultCode) -> Outcome:
        """The outcome of a run that is stopped with the code `stop` after `cpu_ms`, unless it has ended by then."""
        needed_ms = self.needed_ms(self.fuel, speed)
        if needed_ms <= cpu_ms:
            return Outcome(self.code, self.fuel, needed_ms, spent_fuel(needed_ms, speed))
        return Outcome(stop, cpu_ms * speed // (10 * self.slowness_percent), cpu_ms, spent_fuel(cpu_ms, speed))

    def execute(self, duty: RunDuty, began_ms: int, now_ms: int) -> Outcome | None:
        """What an executor files now for a run that has had a core since `began_ms`. None if the run goes on."""
        cpu_ms = min(max(0, now_ms - began_ms), duty.budget_ms)
        outcome = self.after(cpu_ms, duty.speed, ResultCode.CANCELLED if duty.cancelled else ResultCode.SLOW)
        if outcome.code != ResultCode.SLOW or cpu_ms == duty.budget_ms:
            return outcome
        if now_ms < duty.offer.deadline_ms:
            return None
        return outcome if cpu_ms >= duty.promised_ms else outcome._replace(code=ResultCode.WALL)

    def audit(self, duty: AuditDuty) -> Outcome:
        """What an auditor files. It stops where the executor did, and gives up at the end of its own budget."""
        checked = self._replace(code=duty.stopped, fuel=duty.fuel) if duty.stopped and duty.fuel <= self.fuel else self
        return checked.after(duty.budget_ms or checked.needed_ms(checked.fuel, duty.speed), duty.speed, ResultCode.WALL)

    def needed_ms(self, fuel: int, speed: int) -> int:
        return ceil_div(10 * self.slowness_percent * fuel, speed)
